//go:build long

package e2e

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The primary keeps no bundle, so its directories and records have to be written again.
func TestWhollyDamagedReplicaIsRepairedAfterGarbageCollection(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, onCommit, quickScrub, "one", "two")
	m := a.mover("ada")
	first := m.on(t, "one", "echo old > f")
	m.sh(t, "echo new > f")
	a.replicated(m, first.Workspace)
	a.crash("one")
	a.onHost(filepath.Join(binDir, "runnerd") + " cas gc --store one/cas")
	a.damage("two", "")
	a.awaitDamage("two", noGoodCopy)
	a.nodes["one"].start()
	a.awaitDamage("two", "")
	a.crash("one")
	a.mustReassign(first.Workspace, "", false)
	m.wantOutput(t, "cat f", nil, "new\n")
	m.restoreSnapshot(t, first.Snapshot.Digest)
}

func TestForkOfADamagedWorkspaceWaitsForTheRepair(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, onCommit, "store: {scrub_every: 0s}\n", "one", "two")
	c, secret := a.agent("ada")
	m := &mover{client: c}
	first := m.on(t, "one", "printf inherited > f")
	m.sh(t, "rm f")
	a.replicated(m, first.Workspace)
	a.damage("one", "inherited")
	child, _ := a.fork(secret, &skerryv1.ForkAgentRequest{Name: "child", Snapshot: first.Snapshot.Digest})
	child.wantOutput(t, "cat f", nil, "inherited")
}

func TestDamagedHomeIsRepairedFromThePilot(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	c, _ := s.agent("ada")
	c.write(t, "f", "at home")
	e := c.start(t, "touch g", background())
	pilot := s.pilot("cpu", "")
	c.wait(t, e.Id)
	s.damage("store", "at home")
	s.retire(pilot)
	s.eventually("the file is read at home", func() bool { return callErr(c.files.ReadFile, &skerryv1.ReadFileRequest{Path: "f"}) == nil })
}

func TestI11DamagedEnvironmentIsStoredAgainOrOmitted(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, onCommit, quickScrub, "one", "two")
	c, secret := a.agent("ada")
	m, k := &mover{client: c}, &keeper{c, t, rpc.NewEnvironmentServiceClient(a.connection(secret))}
	first := m.on(t, "one", "echo old > f")
	k.wheel(k.makeEnvironment(t), "one", "alpha", "1.0")
	a.eventually("the environment is replicated", func() bool {
		w := a.replicated(m, first.Workspace)
		return w.EnvironmentsDigest == w.Replication.EnvironmentsDigest
	})
	module := func(stored []byte) bool { return bytes.HasPrefix(stored, []byte("VALUE")) }
	a.crash("one")
	suitetest.DamageStore(t, a.dir+"/two/cas", module)
	a.awaitDamage("two", noGoodCopy)
	a.mustReassign(first.Workspace, "", true)
	m.wantOutput(t, "cat f", nil, "old\n")
	a.wantInbox(secret, `without: environment "science"`)
	m.restoreSnapshot(t, first.Snapshot.Digest) // the history is intact

	// The old runner's store has the only other copy, but the file is still in the prefix.
	suitetest.DamageStore(t, a.dir+"/one/cas", module)
	a.nodes["one"].start()
	a.eventually("the file is stored again", func() bool {
		return strings.Contains(a.nodes["one"].log.String(), "no damaged object is needed any more")
	})
}
