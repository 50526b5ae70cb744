package images

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestSourcesPreferDirectCopiesAndLimitTheRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, peer := newSources(), &skerryv1.PeerAddress{Address: "peer.invalid:1"}
		firewalled := offer{link: &links.Link{Name: "firewalled"}, peer: peer}
		s.noteRoute(firewalled, skerryv1.RouteRelay)
		offers := func() []offer {
			all := []offer{firewalled, {link: &links.Link{Name: "direct"}, peer: peer}}
			for n := range 20 {
				all = append(all, offer{link: &links.Link{Name: fmt.Sprint(n)}})
			}
			return all
		}
		acquire := func(bytes int64) (offer, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			from, _, err := s.acquire(ctx, &claim{offers: offers, bytes: bytes, receiving: new(int)})
			return from, err
		}
		for n := range copiesPerSource + relayedCopies {
			if from, err := acquire(largeCopy); err != nil || (from.link.Name == "direct") != (n < copiesPerSource) {
				t.Fatalf("copy %d: %v, %v", n, from.link, err)
			}
		}
		if _, err := acquire(largeCopy); err == nil {
			t.Error("a large copy passed the limits")
		}
		if _, err := acquire(1); err != nil {
			t.Errorf("a small copy waits behind large ones: %v", err)
		}
	})
}

func TestAFailedOrStalledDownloadPassesToAnotherRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSources()
		download := func(after time.Duration) func() {
			began := time.Now()
			_, release, err := s.acquire(t.Context(), &claim{offers: func() []offer { return nil }, download: layerOf(nil), receiving: new(int)})
			if waited := time.Since(began).Truncate(time.Second); err != nil || waited != after {
				t.Fatalf("%v after %v, want %v", err, waited, after)
			}
			return release
		}
		stalled := download(0)
		failing := download(downloadPatience)
		stalled()
		time.AfterFunc(time.Second, failing)
		download(time.Second)()
	})
}
