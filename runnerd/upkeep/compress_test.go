package upkeep

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
)

// putDeferred stores a megabyte that waits for compression.
func (b *bed) putDeferred(t *testing.T) {
	t.Helper()
	b.store.DeferCompression(1 << 20)
	if _, err := b.store.PutBytes(t.Context(), make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if b.store.Uncompressed() == 0 {
		t.Fatal("nothing was deferred")
	}
}

func TestBacklogIsCompressedInTheBackground(t *testing.T) {
	b := newBed(t, Config{})
	b.putDeferred(t)
	b.Start()
	waittest.Until(t, "compressed", func() bool { return b.store.Uncompressed() == 0 })
	if stats, err := b.store.Stats(t.Context()); err != nil || stats.PackBytes > 1<<19 {
		t.Errorf("%+v, %v", stats, err)
	}
}

func TestAmpleSpaceAllowsDeferral(t *testing.T) {
	b := newBed(t, Config{})
	b.space.expires = time.Now().Add(time.Hour)
	b.space.free.Store(1 << 40)
	b.allowDeferral(t.Context())
	if _, err := b.store.PutBytes(t.Context(), make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if got := b.store.Uncompressed(); got != 1<<20 {
		t.Errorf("%d bytes were deferred", got)
	}
}

func TestBacklogDoesNotCountAsShortSpace(t *testing.T) {
	b := newBed(t, Config{MaxBytes: 1 << 20})
	b.putDeferred(t)
	if !b.space.tight(t.Context()) {
		t.Fatal("the store is not full")
	}
	if b.tightAfterCompression(t.Context()) {
		t.Error("history would be cut")
	}
	if b.allowDeferral(t.Context()) {
		t.Error("a small store defers compression")
	}
}

func TestDeferrableBytes(t *testing.T) {
	const gib = 1 << 30
	for name, c := range map[string]struct {
		limit Limit
		want  int64
	}{
		"large disk":  {Limit{Left: 100 * gib}, maxUncompressed},
		"small disk":  {Limit{Left: 4 * gib, Low: gib}, gib},
		"full store":  {Limit{Store: true, Left: -1}, 0},
		"few objects": {Limit{Store: true, Counts: true, Left: 1000}, 0},
		"few inodes":  {Limit{Counts: true, Left: 1000}, maxUncompressed},
	} {
		if got := deferrable([]Limit{c.limit}); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestPacerYieldsWithoutStarving(t *testing.T) {
	for name, c := range map[string]struct {
		busy          bool
		blocked, want time.Duration
	}{
		"idle":       {want: time.Second},
		"busy":       {busy: true, want: 10 * time.Second},
		"collecting": {blocked: time.Minute, want: time.Minute + time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			p := pacer{busy: func() bool { return c.busy }, blocked: func() bool { return time.Since(began) < c.blocked }}
			for range 100 {
				p.yield(t.Context())
				time.Sleep(10 * time.Millisecond)
			}
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: a second of work took %s, want %s", name, took, c.want)
			}
		})
	}
}

func TestIdleTimeCountsOnlyTheDaemonsCPUs(t *testing.T) {
	var cpus unix.CPUSet
	cpus.Set(1)
	const stat = "cpu  2 0 2 590 10 0\ncpu0 1 0 1 500 0 0\ncpu1 1 0 1 90 10 0\nintr 1 2 3 4 5 6\n"
	if got := idleTime(stat, &cpus); got != time.Second {
		t.Error(got)
	}
}
