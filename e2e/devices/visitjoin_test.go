package devices

import (
	"fmt"
	"slices"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ownData configures a runner's own read-only volume "data".
func ownData(t *testing.T) string {
	t.Helper()
	dir, _ := volumeAt(t, "")
	return fmt.Sprintf("volumes: {data: {path: %q, projects: ['*']}}\n", dir)
}

func TestAJoinHasItsHomesSettingsOrIsRefused(t *testing.T) {
	t.Parallel()
	const policy = "policies: {web: {allow: [a.example], public: true}}"
	s := newSite(t, "",
		chips(1, "")+ownData(t)+"default_timeout: 1h\nlimits: {open_files: 300}\nnetwork: {default: web, "+policy+"}\n",
		chips(1, "")+ownData(t)+"default_timeout: 1m\nmax_timeout: 10m\nlimits: {open_files: 400}\nnetwork: {"+policy+"}\n")
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	job := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Background: true, TimeoutS: 300})
	s.awaitState(ann, job.Id, skerryv1.StateRunning)

	for _, runner := range []string{"", "r1"} {
		e := ann.Start(t, "ulimit -n", &skerryv1.RunOptions{Join: job.Id, Runner: runner})
		s.wantRun(ann, e, "r2", "300\n")
		if got := ann.Get(t, e.Id).GetCommand().GetTimeoutS(); got != 600 {
			t.Errorf("its time limit is %d seconds", got)
		}
	}
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, Volumes: []string{"data"}}, "volumes.data.shared_id")
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, TimeoutS: 1200}, "max_timeout")
}

func TestAJoinHasTheVisitedRunnersSettingsIfItsExecutionHas(t *testing.T) {
	t.Parallel()
	volumes := func() string {
		data, _ := volumeAt(t, "")
		_, lab := volumeAt(t, "")
		return fmt.Sprintf("volumes: {data: {path: %q, projects: ['*']}, lab: %s}\n", data, lab)
	}
	s := newSite(t, "", chips(0, "")+volumes()+"limits: {open_files: 300}\n", chips(1, "big: 'yes'")+volumes()+"limits: {open_files: 400}\n")
	ann := s.labAgent("ann")
	ann.On(t, "r1", "true")
	job := s.stay(ann)
	s.wantRun(ann, ann.Start(t, "ulimit -n", &skerryv1.RunOptions{Join: job.Id}), "r2", "400\n")
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, Volumes: []string{"data"}}, "volumes.data.shared_id")
	s.Cancel(ann.Client, job.Id)

	both := []string{"data", "lab"}
	job = ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Background: true, Volumes: both, RunnerSelector: []string{"big=yes"}})
	s.awaitState(ann, job.Id, skerryv1.StateRunning)
	s.wantRun(ann, ann.Start(t, "ls /data", &skerryv1.RunOptions{Join: job.Id, Volumes: both}), "r2", "data\nlab\n")
}

func TestAVisitGivesACommandWithoutChipsNothingThatItsHomeLacks(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(1, "")+"resources: {memory: 1GiB}\n",
		chips(1, "")+"resources: {memory: 2GiB}\nnetwork: {policies: {web: {allow: [a.example], public: true}}}\n")
	ann := s.agentOn("ann", "r1")
	refusals := func() (texts []string) {
		t.Helper()
		for _, o := range []*skerryv1.RunOptions{{Network: "web"}, {Memory: "1500MiB"}} {
			o.Concurrent = new(true)
			e, err := ann.TryShell(t, "true", o)
			if err == nil {
				t.Fatalf("%v was accepted: %v", o, e)
			}
			texts = append(texts, err.Error())
		}
		return texts
	}
	atHome := refusals()
	s.hold("r1", 1)
	job := s.stay(ann)
	if away := refusals(); !slices.Equal(away, atHome) {
		t.Errorf("at home: %q\non a visit: %q", atHome, away)
	}
	s.wantRefusal(ann, &skerryv1.RunOptions{Join: job.Id, Memory: "1500MiB"}, `runner "r1", which cannot run the command`)
	s.Cancel(ann.Client, job.Id)

	job = ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Network: "web", Background: true})
	s.awaitState(ann, job.Id, skerryv1.StateRunning)
	s.wantRun(ann, ann.Start(t, "cat mine", &skerryv1.RunOptions{Join: job.Id, Network: "web"}), "r2", "ann\n")
}
