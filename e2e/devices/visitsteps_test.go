package devices

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (s site) hasRecord(runner, id string) bool {
	s.t.Helper()
	return slices.ContainsFunc(s.recordsAtHome(runner), func(e *skerryv1.Execution) bool { return e.Id == id })
}

// keptSteps returns the ids of a change's steps, and a check that a client still reads the same records and logs.
func (s site) keptSteps(c *devtest.Client, change *skerryv1.EnvironmentRevision) (steps []string, check func(*devtest.Client)) {
	s.t.Helper()
	verdicts, logs := map[string]*skerryv1.Verdict{}, map[string]string{}
	for _, step := range change.GetSteps() {
		if id := step.GetExecutionId(); id != "" {
			steps = append(steps, id)
			verdicts[id] = c.Get(s.t, id).GetVerdict()
			logs[id] = c.Log(s.t, id, "")
		}
	}
	if len(steps) == 0 {
		s.t.Fatalf("the change has no steps: %v", change)
	}
	return steps, func(c *devtest.Client) {
		s.t.Helper()
		for _, id := range steps {
			if e, log := c.Get(s.t, id), c.Log(s.t, id, ""); !proto.Equal(e.GetVerdict(), verdicts[id]) || log != logs[id] {
				s.t.Errorf("step %v has the log %q, and had %q", e, log, logs[id])
			}
		}
	}
}

//skerry:test slow
func TestTheHomeHasTheStepsOfAChangeDuringAVisit(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	job := s.stay(mover)
	steps, check := s.keptSteps(ann.Client, ann.Wheel(env, "", "during", "1.0"))
	forHome := s.Client(s.tokenFor("ann", "r1"))
	check(forHome)
	for _, id := range steps {
		s.Eventually("the home has the step", func() bool { return s.hasRecord("r1", id) })
	}
	s.Cancel(mover.Client, job.Id)
	s.awaitHome(mover)
	check(forHome)
	s.Crash("r2")
	check(ann.Client)
}

//skerry:test slow
func TestStepsGoHomeBeforeTheirCopyIsErased(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex)
	mover, token := s.agentWithToken("ann", "r1")
	ann := s.Keeper("ann")
	job := s.stay(mover)

	// The leader cannot copy the steps while the home is down, and its successor gets no report of them.
	made := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python", WaitMs: new(uint32(0))})
	s.Crash("r1")
	steps, check := s.keptSteps(ann.Client, ann.Ended(made.Revision))
	s.awaitEntry(token, "environment_end", made.Revision.Id, "")
	s.Head.Kill()
	s.Head.Start()
	s.Nodes["r1"].Start()
	s.Up("r1")
	s.Up("r2")

	s.Cancel(mover.Client, job.Id)
	s.awaitHome(mover)
	s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r2"})
	s.Eventually("the visited runner has erased its copy", func() bool { return !s.hasRecord("r2", steps[0]) })
	check(ann.Client)
}

//skerry:test slow
func TestAVisitedRunnerKeepsOutputUntilTheHomeHasIt(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, "")+"keep_executions: 1\nkeep_logs: 1s\n")
	ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r2")
	job := ann.Start(t, "echo result; sleep 600", onChips(1))
	s.awaitState(ann, job.Id, skerryv1.StateRunning)
	s.Eventually("the job has written", func() bool { return ann.Log(t, job.Id, "") == "result\n" })
	s.Crash("r1")
	s.Cancel(ann.Client, job.Id)
	older := bob.On(t, "r2", "echo older")
	bob.On(t, "r2", "echo newer")

	// Retention runs when a daemon starts.
	s.RestartAfter("r2", "true")
	s.Eventually("retention has run", func() bool { return bob.Get(t, older.Id).GetStdout().GetText() == "" })
	s.Nodes["r1"].Start()
	s.Up("r1")
	s.awaitHome(ann)
	if got := ann.Log(t, job.Id, ""); got != "result\n" {
		t.Errorf("the home has the log %q", got)
	}
}

//skerry:test slow
func TestAVisitedRunnersRetentionSparesAVisitorsSteps(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(1, "")+noIndex+"keep_executions: 1\n")
	mover, ann, bob := s.agentOn("ann", "r1"), s.Keeper("ann"), s.agentOn("bob", "r2")
	env := ann.MakeEnvironment(t)
	job := s.stay(mover)
	_, check := s.keptSteps(ann.Client, ann.Wheel(env, "", "during", "1.0"))
	older := bob.On(t, "r2", "echo older")
	bob.On(t, "r2", "echo newer")

	s.RestartAfter("r2", "true")
	s.Eventually("retention has run", func() bool { return bob.Get(t, older.Id).GetStdout().GetText() == "" })
	check(ann.Client)
	s.endVisit(mover, job)
	check(ann.Client)
}

//skerry:test slow
func TestACommandThatWaitsForChipsKeepsItsRevision(t *testing.T) {
	const config = "environments: {offline: true, keep_revisions: 1}\n"
	s := newSite(t, "", chips(1, "")+config, chips(1, "")+config)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	submitted := ann.Wheel(env, "", "first", "1.0")
	s.hold("r1", 1)
	release := s.hold("r2", 1)
	e := ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1, EnvironmentId: env, Concurrent: new(true), Background: true})
	s.awaitReason(mover, e.Id, "devices on r1 or r2")
	ann.Wheel(env, "", "second", "1.0")
	ann.Wheel(env, "", "third", "1.0")
	s.RestartAfter("r1", "true") // each start removes old revisions
	release()
	if e = ann.Wait(t, e.Id); e.State != skerryv1.StateCompleted || e.GetEnvironment().GetRevisionId() != submitted.Id {
		t.Errorf("want the revision %s, got %v", submitted.Id, e)
	}
}
