package coordinator

import (
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A runner that returned while the leader was committing that it is down stayed
// down in the state for as long as its link lasted.
func TestARunnerThatReturnsAsItIsMarkedDownIsUp(t *testing.T) {
	virtual(t, func(t *testing.T) {
		disk := newSlowDisk()
		k := startWithDeps(t, testConfig(t.TempDir()), Deps{Logger: testLogger(t), hooks: hooks{wrapLog: disk.wrap}})
		r1 := newNamed("r1")
		stop := k.run(r1)
		token := k.token(skerryv1.RoleRunner, "r1")
		disk.hang()
		t.Cleanup(disk.release)
		stop()
		waittest.Until(k.t, "r1 is away", func() bool { return k.links.Get("r1") == nil })
		waittest.Until(k.t, "markDown waits for the log", func() bool { return disk.held.Load() > 0 })
		ended := make(chan error, 1)
		go func() { ended <- r1.Run(t.Context(), k.url, token) }()
		t.Cleanup(func() { <-ended })
		waittest.Until(k.t, "r1 is linked again", func() bool { return k.links.Get("r1") != nil })
		disk.release()
		if err := k.node.Raft.Barrier(10 * time.Second).Error(); err != nil { // all that waited is applied
			t.Fatal(err)
		}
		waittest.Until(k.t, "r1 is up", func() bool { return k.state.Read().Runner("r1").GetState() == skerryv1.RunnerUp })
	})
}
