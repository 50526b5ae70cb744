//go:build long

package ondemand

import (
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (s *site) addLender(name string) {
	s.Join(name, coldtest.Root, "images: {on_demand: false}")
	s.owner.Upload(name, s.image, dataImage(s.T))
}

func TestReadsTryAnotherLenderAndThenTheRegistry(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartFaultyRegistry(t)
	s := siteOf(coldtest.Start(t, coldtest.OneID, registry.Config(), registry.Config()).Apart)
	s.image = registry.Push(t, "app:1", dataImage(t))
	devtest.Succeed(t, s.owner.Images.PullImage, &skerryv1.PullImageRequest{Reference: s.image, Runner: lender})
	x := s.startCold(borrower)
	s.Join("second", coldtest.Root, registry.Config())
	s.owner.Prints(t, &skerryv1.RunOptions{Runner: "second", Image: s.image}, "true", "")
	registry.Push(t, "app:1", imagetest.Bash(t)) // the tag must not be followed

	registry.Set(imagetest.Refuse)
	s.Crash(lender)
	x.Prints(read(0), sum(0))
	coldtest.WantIncomplete(s.owner, s.image, borrower)
	registry.Set(imagetest.NoFault)
	s.Crash("second")
	wantWhole(x)
	wantFault(x, "")
}

func newPool(t *testing.T) (*devtest.PoolSite, *site) {
	coldtest.RequireFUSE(t)
	pool := devtest.NewPoolSite(t, devtest.CPUPool())
	return pool, siteOf(pool.Apart)
}

func TestAPilotReachesTheRegistryThroughTheStorageRunner(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, true)
	pool, s := newPool(t)
	s.image = registry.Push(t, "app:1", dataImage(t))
	token := devtest.OperateJSON[skerryv1.CreateJoinTokenResponse](s.Apart, "cluster", "join-token", "--runner").Secret
	pool.Join(lender, token, registry.Config())
	s.Up(lender)
	s.RestartAfter("store", "grep ^images: lender.yaml >>store.yaml")
	devtest.Succeed(t, s.owner.Images.PullImage, &skerryv1.PullImageRequest{Reference: s.image, Runner: lender})
	pool.Pilot("cpu", coldtest.Config(""))
	x := s.startCold("cpu")
	if where := s.owner.Where(s.image); strings.Contains(where[0], "store") {
		t.Fatalf("the storage runner has the image already: %q", where)
	}
	s.Crash(lender)
	wantWhole(x)
	wantFault(x, "")
}

func TestI12ADamagedChunkNeverReachesASandbox(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.Root, impatient)
	x, spared := s.startCold(borrower), s.startOn(borrower)
	s.damage(lender, 0)
	s.damage(lender, 1)
	if e := s.wantCause(s.begin(x.Options(), "head -c 64 /data/0"), ending.ImageUnavailable, "could not be loaded"); e.Stdout.GetText() != "" {
		t.Errorf("it has read %v", e)
	}
	spared.Prints(read(2), sum(2))
	s.addLender("second")
	s.RestartAfter(borrower, "sed -i 's/retry_for: 1s/retry_for: 1h/' borrower.yaml")
	wantWhole(spared)
	wantFault(spared, "")
}

func TestALentImageOutlivesItsDeletion(t *testing.T) {
	t.Parallel()
	s := siteOf(coldtest.Start(t, coldtest.Root, devtest.CollectOften, devtest.CollectOften).Apart)
	s.owner.Upload(lender, s.image, dataImage(t))
	x := s.startCold(borrower)
	devtest.Succeed(t, s.owner.Images.DeleteImage, &skerryv1.DeleteImageRequest{Image: s.image})
	x.Prints(read(0), sum(0))
	s.RestartAfter(lender, "")
	x.Prints(read(1), sum(1))
	s.restartLeader()
	s.RestartAfter(borrower, "")
	x.Halt()
	x.Resume()
	wantWhole(x)
	wantFault(x, "")
}

// restartLeader leaves a leader that knows only the replicated state.
func (s *site) restartLeader() {
	s.Head.Kill()
	s.Head.Start()
	s.Up(lender)
	s.Up(borrower)
	s.Eventually("the borrower has reconnected", func() bool { return s.RunnerNamed(borrower).GetInstances() != nil })
}

func TestANewLeaderContinuesALoan(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.Root, "")
	x := s.startCold(borrower)
	id := s.hold(x.Options(), read(0))
	s.Head.Kill()
	s.release()
	s.restartLeader()
	s.wantOutput(id, sum(0))
	s.addLender("second")
	s.Crash(lender)
	x.Prints(read(1), sum(1))
	s.allowCopy()
	s.awaitUnpacked()
	wantWhole(x)
}

func TestALendersDrainWaitsForItsBorrowers(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.Root, impatient)
	x := s.startCold(borrower)
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](s.Apart, "runner", "drain", lender)
	s.Crash(lender)
	wantWhole(x)
}

func TestAFullDiskDelaysOnlyTheBackgroundCopy(t *testing.T) {
	t.Parallel()
	s := siteOf(devtest.NewApart(t, "", lender))
	disk := filepath.Join(s.Dir, borrower)
	s.OnHost("mkdir " + borrower)
	devtest.MountTmpfs(t, disk, "1g")
	s.Join(borrower, coldtest.Root, coldtest.Config("store: {min_free: 1M}"))
	s.owner.Upload(lender, s.image, dataImage(t).With(t, imagetest.Text("unused", 0o644, strings.Repeat("x", 24<<20))))
	x := s.startCold(borrower)
	devtest.ShrinkDisk(t, disk, 16<<20)
	s.allowCopy()
	s.Eventually("the copy lacks space", func() bool { return strings.Contains(s.Nodes[borrower].Log.String(), "stays incomplete") })
	x.Prints(read(0), sum(0))

	id := s.hold(x.Options(), `out=$(`+read(1)+`); touch /was-read; tail -f /dev/null; echo "$out"`)
	devtest.FillDisk(t, disk+"/filler")
	s.release()
	s.Eventually("the file was read", func() bool { return s.hasFile("instances", "was-read") })
	devtest.ShrinkDisk(t, disk, 1<<30)
	s.awaitGate()
	s.release()
	if e := s.owner.Wait(t, id); e.Stdout.GetText() != sum(1) {
		t.Errorf("with a full disk: %v", e)
	}
	s.awaitUnpacked()
	s.Crash(lender)
	wantWhole(x)
}
