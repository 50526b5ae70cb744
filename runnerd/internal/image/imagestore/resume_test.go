package imagestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

func asksFor(r *http.Request, blob []byte) bool {
	return path.Base(r.URL.Path) == digest.FromBytes(blob).String()
}

func offsetOf(r *http.Request) (offset int) {
	fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &offset)
	return offset
}

// sendPart promises a blob from one offset on, and ends the connection at another.
func sendPart(w http.ResponseWriter, blob []byte, from, to int) {
	w.Header().Set("Content-Length", fmt.Sprint(len(blob)-from))
	if from > 0 {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, len(blob)-1, len(blob)))
		w.WriteHeader(http.StatusPartialContent)
	}
	w.Write(blob[from:min(to, len(blob))])
}

func (f *fixture) spooled() []string {
	files, err := filepath.Glob(filepath.Join(f.probe.Dir, spoolDir, "*"))
	must(f.t, err)
	return files
}

func TestConcurrentPullsDownloadTheirBaseOnce(t *testing.T) {
	t.Parallel()
	for _, storeOnly := range []bool{false, true} {
		f, base := newFixture(t), small(t, "base")
		f.cfg.StoreOnly = storeOnly
		var downloads atomic.Int64
		var started, pulls sync.WaitGroup
		var refs []string
		for i := range 10 {
			image := base.With(t, imagetest.Text("own", 0o644, fmt.Sprint(i)))
			top, blobs := image.Blobs(t)
			started.Add(1)
			start := sync.OnceFunc(started.Done)
			refs = append(refs, f.serve(fakeRegistry(top, blobs, func(_ http.ResponseWriter, r *http.Request) bool {
				if asksFor(r, image.Layers[1]) {
					start()
				} else if asksFor(r, base.Layers[0]) {
					downloads.Add(1)
					started.Wait()
				}
				return false
			}))+"/app")
		}
		for _, ref := range refs {
			pulls.Go(func() {
				if _, err := f.Pull(t.Context(), "ann", ref); err != nil {
					t.Error(err)
				}
			})
		}
		pulls.Wait()
		if downloads.Load() != 1 || len(f.spooled()) > 0 {
			t.Errorf("storeOnly %t: %d downloads of the base, and %q remain", storeOnly, downloads.Load(), f.spooled())
		}
	}
}

// outage is a registry that fails in the second layer, after the first is unpacked.
type outage struct {
	ref, content string
	over         atomic.Bool
	// repeated is the bytes of layers that were sent, less their size.
	repeated atomic.Int64
}

func failAPull(t *testing.T) (*fixture, *outage) {
	f, o := newFixture(t), &outage{content: rand.Text()}
	f.settings.firstPause = time.Nanosecond
	image := small(t, "first").With(t, imagetest.Text("second", 0o644, o.content))
	first, second := image.Layers[0], image.Layers[1]
	o.repeated.Store(-int64(len(first) + len(second)))
	top, blobs := image.Blobs(t)
	o.ref = f.serve(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case asksFor(r, first):
			o.repeated.Add(int64(len(first) - offsetOf(r)))
		case !asksFor(r, second):
		case o.over.Load():
			o.repeated.Add(int64(len(second) - offsetOf(r)))
		case offsetOf(r) > 0:
			w.WriteHeader(http.StatusBadGateway)
			return true
		default:
			for len(f.trees.all()) == 0 && r.Context().Err() == nil {
				time.Sleep(time.Millisecond)
			}
			o.repeated.Add(520)
			sendPart(w, second, 0, 520)
			return true
		}
		return false
	})) + "/app"
	_, err := f.Pull(t.Context(), "ann", o.ref)
	f.wantProblem(err, problem.UpstreamFailed, "Bad Gateway")
	o.over.Store(true)
	return f, o
}

func TestRepeatedPullContinues(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		f, o := failAPull(t)
		if restart {
			f.restart()
		}
		must(t, f.evict(t.Context(), time.Now().Add(time.Hour)))
		if len(f.onDisk()) != 1 {
			t.Errorf("the unpacked layers are %q, want the first", f.onDisk())
		}
		if f.read("bob", o.ref, "second") != o.content || o.repeated.Load() != 0 || len(f.spooled()) > 0 {
			t.Errorf("restart %t: %d bytes were sent again, and %q remain", restart, o.repeated.Load(), f.spooled())
		}
	}
}

func TestDamagedSpoolIsDownloadedAgain(t *testing.T) {
	t.Parallel()
	f, o := failAPull(t)
	for _, file := range f.spooled() {
		must(t, os.WriteFile(file, bytes.Repeat([]byte("x"), 600), 0o600))
	}
	f.restart()
	if f.read("ann", o.ref, "second") != o.content || o.repeated.Load() == 0 {
		t.Error("the image has the wrong file")
	}
}

func TestFailedPullIsReclaimed(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"age", "size", "space"} {
		f, _ := failAPull(t)
		if len(f.spooled()) != 2 || f.DiskUse()[""].Unpacked.Bytes < 2048+520 {
			t.Fatalf("%q count as %v", f.spooled(), f.DiskUse())
		}
		now := time.Now().Add(time.Second)
		switch cause {
		case "age":
			now = now.Add(keepSpools)
		case "size":
			f.settings.CacheBytes = 1
		case "space":
			f.low = true
		}
		must(t, f.evict(t.Context(), now))
		if len(f.spooled())+len(f.onDisk()) > 0 {
			t.Errorf("%s: %q and %q remain", cause, f.spooled(), f.onDisk())
		}
	}
}

func TestRepeatedPullsKeepTheSizeLimit(t *testing.T) {
	t.Parallel()
	f, zeros := newFixture(t), string(make([]byte, 60<<10))
	f.settings.MaxBytes = 100 << 10
	var image imagetest.Image
	var err error
	for _, end := range []string{"a", "b"} {
		must(t, err)
		image.Layers = append(image.Layers, imagetest.Gzip(t, small(t, zeros+end).Layers[0]))
		top, blobs := image.Blobs(t)
		_, err = f.Pull(t.Context(), "ann", f.serve(fakeRegistry(top, blobs, nil))+"/app")
	}
	f.wantProblem(err, problem.LimitExceeded, "images.max_bytes")
}

func TestPullOverAPoorLink(t *testing.T) {
	t.Parallel()
	for _, ranges := range []bool{true, false} {
		f, image := newFixture(t), small(t, "x")
		f.settings.firstPause = time.Nanosecond
		top, blobs := image.Blobs(t)
		var requests atomic.Int64
		host := f.serve(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
			switch n := requests.Add(1) % 3; {
			case n == 1:
				w.WriteHeader(http.StatusTooManyRequests)
			case n == 2:
				panic(http.ErrAbortHandler)
			case !asksFor(r, image.Layers[0]):
				return false
			case ranges:
				sendPart(w, image.Layers[0], offsetOf(r), offsetOf(r)+100)
			default:
				sendPart(w, image.Layers[0], 0, offsetOf(r)+100)
			}
			return true
		}))
		if f.read("ann", host+"/app", "file") != "x" {
			t.Error("the image has the wrong file")
		}
	}
}

// throttled responds with that many bytes per second, whose content is undefined.
type throttled int

func (rate throttled) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: io.NopCloser(readerFunc(func(p []byte) (int, error) {
		n := min(len(p), int(rate)*30)
		select {
		case <-time.After(time.Duration(n) * time.Second / time.Duration(rate)):
			return n, nil
		case <-r.Context().Done():
			return 0, context.Cause(r.Context())
		}
	}))}, nil
}

func TestOnlyAStalledDownloadTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := func(rate throttled) (int64, error) {
			repo := &repository{base: &url.URL{}, client: &http.Client{Transport: rate}}
			content, done := repo.download(t.Context(), ocispec.Descriptor{Size: 20e9}, 0)
			defer done()
			return io.CopyBuffer(struct{ io.Writer }{io.Discard}, content, make([]byte, 4<<20))
		}
		if n, err := read(100_000); n != 20e9 || err != nil {
			t.Errorf("a slow download gave %d bytes, %v", n, err)
		}
		if _, err := read(1); !problem.Of(err).GetRetryable() {
			t.Errorf("a stalled download gave %v", err)
		}
	})
}
