package devices

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ownLab configures a runner whose writable volume "lab" is a disk of its own.
func ownLab(t *testing.T, count int, labels string) string {
	t.Helper()
	_, volume := volumeAt(t, "")
	return chips(count, labels) + "volumes: {lab: " + volume + "}\n"
}

// wantRefusal also accepts a refusal after the call has returned.
func (s site) wantRefusal(m *devtest.Mover, o *skerryv1.RunOptions, text string) {
	s.t.Helper()
	e, err := m.TryShell(s.t, "true", o)
	if err == nil {
		e = m.Wait(s.t, e.Id)
	}
	if err != nil && !strings.Contains(err.Error(), text) || err == nil && !strings.Contains(e.GetVerdict().GetDetail(), text) {
		s.t.Fatalf("want a refusal with %q, got %v, %v", text, e, err)
	}
}

func TestAWritableVolumeIsNotSwappedForLackOfChips(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", ownLab(t, 1, ""), ownLab(t, 2, "big: 'yes'"))
	ann, lab := s.labAgent("ann"), []string{"lab"}
	s.wantRun(ann, ann.Start(t, "echo 100 >/data/lab/step", withLab("r1")), "r1", "")
	s.wantRefusal(ann, &skerryv1.RunOptions{Npu: 2, Volumes: lab}, "volumes.lab.shared_id")
	s.wantRun(ann, ann.Start(t, "ls /data/lab", &skerryv1.RunOptions{Npu: 2, Volumes: lab, RunnerSelector: []string{"big=yes"}}), "r2", "")

	job := ann.Start(t, "sleep 600", onChips(2))
	s.awaitState(ann, job.Id, skerryv1.StateRunning)
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, Volumes: lab}, "volumes.lab.shared_id")
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, Volumes: lab}, `is on runner "r1", but the joined execution is visiting runner "r2"`)
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, PersistentHome: new(true)}, `is on runner "r1"`)
	beside := ann.Start(t, "cat /data/lab/step", &skerryv1.RunOptions{Concurrent: new(true), Background: true, Volumes: lab})
	s.awaitReason(ann, beside.Id, "(execution "+job.Id+"); it cannot run there: its volume lab")
	s.Cancel(ann.Client, job.Id)
	s.wantRun(ann, beside, "r1", "100\n")
}

func TestAJoinSaysThatItsExecutionHasLeftTheHome(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", ownLab(t, 0, "site: x"), chips(1, ""))
	ann := s.labAgent("ann")
	ann.On(t, "r1", "true")
	job := s.stay(ann)
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, Volumes: []string{"lab"}}, `volume "lab" is on runner "r1", but the joined execution is visiting runner "r2"`)
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, RunnerSelector: []string{"site=x"}}, `is visiting runner "r2": it does not match site=x`)
}

func TestAVolumeThatTheHomeLacksMustBeUnambiguous(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, "site: x"), ownLab(t, 1, "site: x, chip: b, node: two"), ownLab(t, 2, "site: x, chip: b"))
	ann := s.labAgent("ann")
	ann.On(t, "r1", "true")
	with := func(count uint32, selector string) *skerryv1.RunOptions {
		return &skerryv1.RunOptions{Npu: count, Volumes: []string{"lab"}, RunnerSelector: strings.Fields(selector)}
	}
	wantAmbiguous := func() {
		t.Helper()
		for _, o := range []*skerryv1.RunOptions{with(1, ""), with(1, "site=x"), with(1, "chip=b"), with(2, "")} {
			s.wantRefusal(ann, o, "volumes.lab.shared_id")
		}
	}
	wantAmbiguous()

	// The workspace has no copy on the runner that is down, and the new leader has never seen that runner.
	s.Crash("r2")
	s.Head.Kill()
	s.Head.Start()
	s.Up("r1")
	s.Up("r3")
	wantAmbiguous()

	s.Nodes["r2"].Start()
	s.Up("r2")
	s.wantRun(ann, ann.Start(t, "ls /data/lab", with(1, "node=two")), "r2", "")
}

func TestAMigrationGivesAWaitingCommandNoOtherVolume(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", ownLab(t, 1, ""), ownLab(t, 1, ""), chips(0, ""))
	ann := s.labAgent("ann")
	s.wantRun(ann, ann.Start(t, "echo 100 >/data/lab/step", withLab("r1")), "r1", "")
	s.hold("r1", 1)
	e := ann.Start(t, "ls /data/lab", withLab(""))
	s.awaitReason(ann, e.Id, "volumes.lab.shared_id")
	s.Crash("r3") // it might return with the volume, but the migration must not rely on that
	s.migrate()
	s.awaitObstacle("queued commands that only runner r1 can run")
	s.Nodes["r3"].Start()
	s.Up("r3")
	s.MustReassign(s.workspace(ann).Id, "r2", false)
	if e = s.awaitState(ann, e.Id, skerryv1.StateFailed); !strings.Contains(e.GetVerdict().GetDetail(), "its volume lab may not be that of r1") {
		t.Errorf("it ended with %v", e.GetVerdict())
	}
}

func TestAnAgentOfAHomeWithoutChipsGetsNoOtherUID(t *testing.T) {
	t.Parallel()
	s := sharedSite(t, 0)
	s.giveLocalUID("r1", "old")
	old, ann := s.labAgent("old"), s.labAgent("ann")
	s.wantRun(old, old.Start(t, appendOwn("old", "ann"), withLab("r1")), "r1", "1\n")
	s.wantRun(ann, ann.Start(t, appendOwn("ann", "old"), withLab("r1")), "r1", "1\ndenied\n")
	s.wantRun(ann, ann.Start(t, appendOwn("ann", "old"), withLab("")), "r2", "2\ndenied\n")
	s.wantRefusal(old, withLab(""), "another UID")
}

//skerry:test slow
func TestAVisitorThatWaitsGetsNoOtherVolumeAfterAReload(t *testing.T) {
	t.Parallel()
	_, shared := volumeAt(t, "shared_id: 'nfs1:/lab'")
	_, own := volumeAt(t, "")
	config := chips(1, "") + "resources: {cpus: 1}\nvolumes: {lab: " + shared + "}\n"
	s := newSite(t, "", config, config)
	ann, bob := s.labAgent("ann"), s.agentOn("bob", "r2")
	ann.On(t, "r1", "true")
	s.hold("r1", 1)
	busy := bob.Start(t, "sleep 600", &skerryv1.RunOptions{Cpus: 1, Background: true})
	s.awaitState(bob, busy.Id, skerryv1.StateRunning)
	options := withLab("")
	options.Cpus = 1
	e := ann.Start(t, "ls /data/lab", options)
	s.Eventually("it waits on r2", func() bool { return ann.Get(t, e.Id).Runner == "r2" })

	file := filepath.Join(s.Dir, "r2.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	devtest.WriteFile(t, file, strings.Replace(string(text), shared, own, 1))
	s.CommandAs(s.Ready.Token, "daemon", "reload", "r2")
	s.Cancel(bob.Client, busy.Id)
	if e = ann.Wait(t, e.Id); !strings.Contains(e.GetVerdict().GetDetail(), "its volume lab may not be that of r1") {
		t.Errorf("it ended with %v", e)
	}
}
