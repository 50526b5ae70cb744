package devices

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// writeShow writes a workload that prints a word and its config.
func writeShow(t *testing.T, dir, word, description string) {
	t.Helper()
	devtest.WriteFile(t, filepath.Join(dir, "show.yaml"), `id: show.v1
label: Show
description: `+description+`
argv: [/bin/sh, -c, "echo `+word+`; cat $$0", "${config}"]
chips: {count: 1}
time_limit: 1m
config: {required: true, schema: {type: object}}
`)
}

// showRunner is the configuration of a runner with one chip and the workloads in dir.
func showRunner(dir string) string {
	return "npu: {drivers: [fake], fake: 1, workloads: " + dir + "}\n"
}

func submitShow(t *testing.T, m *devtest.Mover, config string) *skerryv1.Execution {
	t.Helper()
	m.Prints(t, devtest.Beside(), "echo '"+config+"' > c.json", "")
	return m.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "show.v1", ConfigPath: "c.json", Concurrent: new(true)}).GetExecution()
}

//skerry:test slow
func TestAJobThatWaitsKeepsItsConfig(t *testing.T) {
	for _, where := range []string{"away", "at home", "from a home without chips"} {
		t.Run(where, func(t *testing.T) {
			dir := t.TempDir()
			writeShow(t, dir, "one", "Prints.")
			home, runner := showRunner(dir), "r2"
			if where == "from a home without chips" {
				home = chips(0, "")
			}
			s := newSite(t, "", home, showRunner(dir))
			ann := s.agentOn("ann", "r1")
			release := s.hold("r2", 1)
			switch where {
			case "away":
				s.hold("r1", 1)
			case "at home":
				release, runner = s.hold("r1", 1), "r1"
			}

			var jobs []*skerryv1.Execution
			for seed := range 3 {
				jobs = append(jobs, submitShow(t, ann, fmt.Sprintf(`{"seed":%d}`, seed)))
			}
			ann.Prints(t, devtest.Beside(), "rm c.json", "")
			release()
			for seed, job := range jobs {
				s.wantRun(ann, job, runner, fmt.Sprintf("one\n{\"seed\":%d}\n", seed))
			}
		})
	}
}

//skerry:test slow
func TestAJobThatWaitsDoesNotRunAnotherManifest(t *testing.T) {
	dir := t.TempDir()
	writeShow(t, dir, "one", "Prints.")
	s := newSite(t, "", showRunner(dir), showRunner(dir))
	ann := s.agentOn("ann", "r1")
	releaseHome, releaseOther := s.hold("r1", 1), s.hold("r2", 1)
	change := func(word, description string) {
		writeShow(t, dir, word, description)
		for _, runner := range []string{"r1", "r2"} {
			s.Eventually("the manifest is read", func() bool {
				out, _ := s.Operate("npu", "workloads", "--runner", runner, "--json")
				return strings.Contains(out, description)
			})
		}
	}

	outdated := submitShow(t, ann, "{}")
	change("two", "Changed.")
	current := submitShow(t, ann, "{}")
	change("two", "Reworded.")
	releaseOther()
	releaseHome()
	if e := ann.Wait(t, outdated.Id); e.State != skerryv1.StateFailed || !strings.Contains(e.GetVerdict().GetDetail(), "changed the workload") {
		t.Errorf("the job of the first manifest: %v", e)
	}
	if e := ann.Wait(t, current.Id); e.GetStdout().GetText() != "two\n{}\n" {
		t.Errorf("the job whose manifest was only reworded: %v", e)
	}
}

//skerry:test slow
func TestAJobThatWaitsKeepsItsOptionalInputs(t *testing.T) {
	dir := t.TempDir()
	devtest.WriteFile(t, filepath.Join(dir, "train.yaml"), `id: train.v1
label: Train
description: Resumes from a checkpoint.
argv: [/bin/sh, -c, "echo from $$RESUME; touch ckpt"]
env: {RESUME: "${input:resume}"}
inputs: [{name: resume, path: ckpt, optional: true}, {name: templates, path: templates, optional: true}]
chips: {count: 1}
time_limit: 1m
`)
	s := newSite(t, "", showRunner(dir), showRunner(dir))
	ann := s.agentOn("ann", "r1")
	submit := func() *skerryv1.Execution {
		return ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "train.v1"}).GetExecution()
	}
	s.hold("r1", 1)
	release := s.hold("r2", 1)
	ann.On(t, "r1", "touch ckpt")
	resumes := submit()
	ann.Prints(t, devtest.Beside(), "rm ckpt", "")
	startsAfresh := submit()
	ann.Prints(t, devtest.Beside(), "ln -s /workspace/mine templates", "") // no job may be given this
	release()
	s.wantRun(ann, resumes, "r2", "from /workspace/ckpt\n")
	s.wantRun(ann, startsAfresh, "r2", "from\n")
}

//skerry:test slow
func TestAJobThatWaitsDoesNotRunWithAnotherAsset(t *testing.T) {
	dir, assets := t.TempDir(), t.TempDir()
	devtest.WriteFile(t, filepath.Join(dir, "infer.yaml"), `id: infer.v1
label: Infer
description: Reads its weights.
argv: [/bin/cat, "${asset:weights}"]
assets: [{name: weights}]
chips: {count: 1}
time_limit: 1m
`)
	first, second := filepath.Join(assets, "first"), filepath.Join(assets, "second")
	devtest.WriteFile(t, first, "1")
	devtest.WriteFile(t, second, "2")
	config := "npu: {drivers: [fake], fake: 1, workloads: " + dir + ", shared_id: x, assets: {weights: " + first + "}}\n"
	s := newSite(t, "", config, config)
	ann := s.agentOn("ann", "r1")
	releaseHome, releaseOther := s.hold("r1", 1), s.hold("r2", 1)
	job := ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "infer.v1"}).GetExecution()
	for _, runner := range []string{"r1", "r2"} {
		s.RestartAfter(runner, "sed -i 's|"+first+"|"+second+"|' "+filepath.Join(s.Dir, runner+".yaml"))
	}
	releaseOther()
	releaseHome()
	if e := ann.Wait(t, job.Id); e.State != skerryv1.StateFailed || !strings.Contains(e.GetVerdict().GetDetail(), "changed the workload") {
		t.Errorf("the job: %v", e)
	}
}

//skerry:test slow
func TestAllRanksOfAJobRunOneProgram(t *testing.T) {
	const fabric = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
	runner := func(word, host string) string {
		dir := t.TempDir()
		for id, word := range map[string]string{"same": "one", "other": word} {
			devtest.WriteFile(t, filepath.Join(dir, id+".yaml"), "id: "+id+".v1\nlabel: L\ndescription: D\nargv: [/bin/echo, "+word+"]\nenv: {PLACE: "+host+
				"}\nchips: {count: 1}\nnodes: {min: 2, max: 2, network: fabric}\ntime_limit: 1m\n")
		}
		return showRunner(dir) + fabric
	}
	s := newSite(t, "", runner("one", "a"), runner("two", "b"))
	ann := s.agentOn("ann", "r1")
	run := func(id string) *skerryv1.Execution {
		return ann.Wait(t, ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: id}).GetExecution().GetId())
	}
	if e := run("same.v1"); e.State != skerryv1.StateCompleted {
		t.Errorf("ranks that differ only in a variable: %v", e)
	}
	if e := run("other.v1"); e.State != skerryv1.StateFailed || !strings.Contains(e.GetVerdict().GetDetail(), "other arguments or files") {
		t.Errorf("ranks with other arguments: %v", e)
	}
}

//skerry:test slow
func TestAJobIsNotAcceptedWithoutItsManifest(t *testing.T) {
	dir := t.TempDir()
	writeShow(t, dir, "one", "Prints.")
	s := newSite(t, "runner_grace: 5m\n", chips(0, ""), showRunner(dir))
	ann := s.agentOn("ann", "r1")
	ann.On(t, "r1", "echo {} > c.json")
	s.Nodes["r2"].Kill()
	s.Eventually("the job is refused", func() bool {
		err := devtest.CallErr(ann.NPU.SubmitJob, &skerryv1.SubmitJobRequest{WorkloadId: "show.v1", ConfigPath: "c.json", Concurrent: new(true)})
		return problem.Of(err).GetRetryable() && strings.Contains(err.Error(), "no connected runner has the workload")
	})
}
