package devices

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// A visit needs the workspace's size twice, and leaves a tenth of the disk free.
func TestAVisitNeedsDiskSpace(t *testing.T) {
	t.Parallel()
	s := site{devtest.NewApart(t, ""), t}
	config := chips(1, "") + "store: {min_free: 16MiB}\n"
	s.More = map[string]string{"r1": config, "r2": config}
	small := filepath.Join(s.Dir, "r2")
	if err := os.Mkdir(small, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, small, "330m")
	for name := range s.More {
		s.Node(name)
		s.Up(name)
		s.awaitFree(name)
	}
	large, medium := s.Mover("large"), s.Mover("medium")
	large.On(t, "r1", "head -c 160M /dev/urandom > data")
	medium.On(t, "r1", "head -c 100M /dev/urandom > data")
	s.hold("r1", 1)
	release := s.hold("r2", 1)

	tooLarge := large.Start(t, "true", onChips(1))
	s.awaitReason(large, tooLarge.Id, "its disk has too little free space")
	e := medium.Start(t, "stat -c %s data", onChips(1))
	s.Eventually("the copy has taken its share of the disk", func() bool {
		var disk syscall.Statfs_t
		return syscall.Statfs(small, &disk) == nil && disk.Bavail*uint64(disk.Bsize) < 200<<20
	})
	s.Eventually("the leader knows that", func() bool { return s.RunnerNamed("r2").GetRoom().GetDiskFree() < 200<<20 })
	release()
	s.wantRun(medium, e, "r2", "104857600\n")
	s.awaitReason(large, tooLarge.Id, "its disk has too little free space")
}

// withSmallHome returns a site whose r1 has no chips and a disk of 300 MiB, of which it keeps 100 MiB free.
func withSmallHome(t *testing.T) (s site, free func() uint64) {
	t.Helper()
	s = site{devtest.NewApart(t, ""), t}
	s.More = map[string]string{"r1": chips(0, "") + "store: {min_free: 100MiB}\n", "r2": chips(1, "")}
	small := filepath.Join(s.Dir, "r1")
	if err := os.Mkdir(small, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, small, "300m")
	for name := range s.More {
		s.Node(name)
		s.Up(name)
		s.awaitFree(name)
	}
	return s, func() uint64 {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(small, &disk); err != nil {
			t.Fatal(err)
		}
		return disk.Bavail * uint64(disk.Bsize)
	}
}

func (s site) pruneAll(agent string) {
	s.t.Helper()
	_, token := s.Agent(agent)
	devtest.Succeed(s.t, rpc.NewStorageServiceClient(s.Connection(token)).PruneStorage, &skerryv1.PruneStorageRequest{KeepSnapshots: new(uint32(1))})
}

func TestI10AVisitorsHistoryStopsOnlyItsAgent(t *testing.T) {
	t.Parallel()
	const rewrite = "head -c 25M /dev/urandom > f"
	s, free := withSmallHome(t)
	ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r1")
	var refusal error
	for range 12 {
		if _, refusal = ann.TryShell(t, rewrite, &skerryv1.RunOptions{Npu: 1, WaitMs: new(uint32(30_000))}); refusal != nil {
			break
		}
	}
	if p := problem.Of(refusal); p.GetReason() != problem.LimitExceeded || !strings.Contains(p.GetRemedy(), "prune --keep 1") {
		t.Fatalf("ann's last command: %v", refusal)
	}
	if free() < 64<<20 {
		t.Errorf("the home has %d bytes free", free())
	}
	bob.On(t, "r1", "head -c 1M /dev/urandom > g")
	s.pruneAll("ann")
	s.wantRun(ann, ann.Start(t, rewrite+"; echo again", onChips(1)), "r2", "again\n")
}

//skerry:test slow
func TestI10AResultThatTheHomeCannotHoldStaysAway(t *testing.T) {
	t.Parallel()
	s, _ := withSmallHome(t)
	ann, token := s.agentWithToken("ann", "r1")
	bob := s.agentOn("bob", "r1")
	s.wantRun(ann, ann.Start(t, "head -c 320M /dev/urandom > f; echo result > small", onChips(1)), "r2", "")
	s.awaitEntry(token, "workspace_away", s.workspace(ann).Id, "prune --keep 1")
	next, err := ann.TryShell(t, "true", &skerryv1.RunOptions{WaitMs: new(uint32(30_000))})
	if problem.Of(err).GetReason() != problem.LimitExceeded || !strings.Contains(err.Error(), "home runner has no room") {
		t.Fatalf("ann's next command: %v, %v", next, err)
	}
	bob.On(t, "r1", "head -c 1M /dev/urandom > g")
	if text := ann.Read(t, "small"); text != "result\n" {
		t.Errorf("the small result is %q", text)
	}

	ann.WantOutput(t, "rm f", nil, "")
	s.pruneAll("ann")
	s.wantRun(ann, ann.Start(t, "cat mine small", onChips(1)), "r2", "ann\nresult\n")
	s.awaitHome(ann)
}
