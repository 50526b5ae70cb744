//go:build long

package recovery

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The primary keeps no bundle, so its directories and records have to be written again.
func TestWhollyDamagedReplicaIsRepairedAfterGarbageCollection(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, devtest.OnCommit, devtest.QuickScrub, "one", "two")
	m := a.Mover("ada")
	first := m.On(t, "one", "echo old > f")
	m.Sh(t, "echo new > f")
	a.Replicated(m, first.Workspace)
	a.Crash("one")
	a.OnHost(filepath.Join(devtest.BinDir, "runnerd") + " cas gc --store one/cas")
	a.Damage("two", "")
	a.AwaitDamage("two", devtest.NoGoodCopy)
	a.Nodes["one"].Start()
	a.AwaitDamage("two", "")
	a.Crash("one")
	a.MustReassign(first.Workspace, "", false)
	m.WantOutput(t, "cat f", nil, "new\n")
	m.RestoreSnapshot(t, first.Snapshot.Digest)
}

func TestForkOfADamagedWorkspaceWaitsForTheRepair(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, devtest.OnCommit, "store: {scrub_every: 0s}\n", "one", "two")
	c, secret := a.Agent("ada")
	m := &devtest.Mover{Client: c}
	first := m.On(t, "one", "printf inherited > f")
	m.Sh(t, "rm f")
	a.Replicated(m, first.Workspace)
	a.Damage("one", "inherited")
	child, _ := a.Fork(secret, &skerryv1.ForkAgentRequest{Name: "child", Snapshot: first.Snapshot.Digest})
	child.WantOutput(t, "cat f", nil, "inherited")
}

func TestDamagedHomeIsRepairedFromThePilot(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	c, _ := s.Agent("ada")
	c.Write(t, "f", "at home")
	e := c.Start(t, "touch g", devtest.Background())
	pilot := s.Pilot("cpu", "")
	c.Wait(t, e.Id)
	s.Damage("store", "at home")
	s.Retire(pilot)
	s.Eventually("the file is read at home", func() bool { return devtest.CallErr(c.Files.ReadFile, &skerryv1.ReadFileRequest{Path: "f"}) == nil })
}

func TestI11DamagedEnvironmentIsStoredAgainOrOmitted(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, devtest.OnCommit, devtest.QuickScrub, "one", "two")
	c, secret := a.Agent("ada")
	m, k := &devtest.Mover{Client: c}, &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(a.Connection(secret))}
	first := m.On(t, "one", "echo old > f")
	k.Wheel(k.MakeEnvironment(t), "one", "alpha", "1.0")
	a.Eventually("the environment is replicated", func() bool {
		w := a.Replicated(m, first.Workspace)
		return w.EnvironmentsDigest == w.Replication.EnvironmentsDigest
	})
	module := func(stored []byte) bool { return bytes.HasPrefix(stored, []byte("VALUE")) }
	a.Crash("one")
	suitetest.DamageStore(t, a.Dir+"/two/cas", module)
	a.AwaitDamage("two", devtest.NoGoodCopy)
	a.MustReassign(first.Workspace, "", true)
	m.WantOutput(t, "cat f", nil, "old\n")
	wantInbox(a, secret, `without: environment "science"`)
	m.RestoreSnapshot(t, first.Snapshot.Digest) // the history is intact

	// The old runner's store has the only other copy, but the file is still in the prefix.
	suitetest.DamageStore(t, a.Dir+"/one/cas", module)
	a.Nodes["one"].Start()
	a.Eventually("the file is stored again", func() bool {
		return strings.Contains(a.Nodes["one"].Log.String(), "no damaged object is needed any more")
	})
}
