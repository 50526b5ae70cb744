package envmgr

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitedChangeBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, func(c *Config) { c.Ended = func(Revision) { time.Sleep(time.Second) } })
		rev := b.install(b.made("one").ID, "a")
		synctest.Wait() // the revision is ready, but still in its queue
		b.ended(rev)
		if err := b.Service.Delete(t.Context(), owner, rev.Environment); err != nil {
			t.Error(err)
		}
	})
}
