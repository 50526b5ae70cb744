package imagefeed

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// largeImages has images that each fill a message.
type largeImages struct {
	sync.Mutex
	count int
}

func (c *largeImages) Keys() (keys []Key) {
	for n := range c.count {
		keys = append(keys, Key{ID: fmt.Sprint(n)})
	}
	return keys
}

func (*largeImages) Describe(key Key) *skerryv1.IndexedImage {
	return &skerryv1.IndexedImage{Id: key.ID, Architecture: strings.Repeat("x", messageBytes)}
}

func (*largeImages) Access() *skerryv1.ImageAccess { return &skerryv1.ImageAccess{} }

func watching(t *testing.T, f *Feed, images int) (<-chan *skerryv1.WatchImagesResponse, func()) {
	ctx, cancel := context.WithCancel(t.Context())
	sent := make(chan *skerryv1.WatchImagesResponse, 10)
	go f.Watch(ctx, &largeImages{count: images}, func(m *skerryv1.WatchImagesResponse) error {
		sent <- m
		return nil
	})
	synctest.Wait()
	return sent, func() {
		cancel()
		synctest.Wait()
	}
}

func TestOnlyTheLastPartHasTheRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		sent, _ := watching(t, &f, 3)
		for _, want := range []uint64{0, 0, f.Revision()} {
			if m := <-sent; len(m.Images) != 1 || m.Revision != want {
				t.Errorf("%d images at revision %d, want %d", len(m.Images), m.Revision, want)
			}
		}
	})
}

func TestADemandPassesToTheNextLeaderOrEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Feed
		result := make(chan error, 1)
		demand := func() {
			go func() { result <- f.Demand(t.Context(), "ann", "image", "") }()
			synctest.Wait()
		}
		_, stop := watching(t, &f, 0)
		demand()
		stop()
		sent, stop := watching(t, &f, 0)
		time.Sleep(2 * leaderWait)
		failure := errors.New("not found")
		f.Failed("image", failure)
		f.EndDemand((<-sent).Demands[0].Id)
		if err := <-result; !errors.Is(err, failure) {
			t.Errorf("with a new leader: %v", err)
		}
		demand()
		stop()
		began := time.Now()
		if err := errors.Join(<-result, f.Demand(t.Context(), "ann", "other", "")); err != nil || time.Since(began) != leaderWait {
			t.Errorf("without a leader: %v after %v", err, time.Since(began))
		}
	})
}
