package slurm

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestScalerPlansGroups(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(-d)) }
	job := func(name string, idle *timestamppb.Timestamp, states ...string) (pilots []*skerryv1.Pilot) {
		for i, state := range states {
			p := &skerryv1.Pilot{Name: name + strings.Repeat("'", i), State: state, IdleSince: idle}
			if len(states) > 1 {
				p.Group = name
			}
			if state == skerryv1.PilotEnded {
				p.End, p.Ended = &skerryv1.PoolProblem{Reason: reasonStartFailed}, ago(90*time.Second)
			}
			pilots = append(pilots, p)
		}
		return pilots
	}
	const up, pending, leaving, ended = skerryv1.PilotUp, skerryv1.PilotPending, skerryv1.PilotLeaving, skerryv1.PilotEnded
	for name, c := range map[string]struct {
		pool *skerryv1.Pool
		// want has the new groups and single pilots, and then what is retired and withdrawn.
		want string
	}{
		"gangs come first":         {&skerryv1.Pool{GangDemand: []uint32{3}, Demand: 4}, "[3] 1 [] []"},
		"in order":                 {&skerryv1.Pool{GangDemand: []uint32{4, 2}, Demand: 1, Pilots: job("a", nil, leaving)}, "[] 0 [] []"},
		"no duplicate":             {&skerryv1.Pool{GangDemand: []uint32{2}, Pilots: job("a", nil, up, pending)}, "[] 0 [] []"},
		"a larger job serves":      {&skerryv1.Pool{GangDemand: []uint32{2}, Pilots: job("a", nil, pending, pending, pending)}, "[] 0 [] []"},
		"a second gang":            {&skerryv1.Pool{GangDemand: []uint32{2, 2}, Pilots: job("a", nil, pending, pending)}, "[2] 0 [] []"},
		"a smaller job gives way":  {&skerryv1.Pool{GangDemand: []uint32{3}, Pilots: job("a", nil, pending, pending)}, "[] 0 [] [a]"},
		"a single pilot gives way": {&skerryv1.Pool{GangDemand: []uint32{4}, Demand: 1, Pilots: job("a", nil, pending)}, "[] 0 [] [a]"},
		"an unneeded job waits":    {&skerryv1.Pool{Demand: 1, Pilots: job("a", nil, pending, pending)}, "[] 1 [] []"},
		"unless it is in the way":  {&skerryv1.Pool{Demand: 1, Pilots: job("a", nil, pending, pending, pending, pending)}, "[] 0 [] [a]"},
		"idle":                     {&skerryv1.Pool{Pilots: slices.Concat(job("a", ago(time.Hour), up, up), job("b", ago(0), up, up))}, "[] 0 [a] []"},
		"one failed job":           {&skerryv1.Pool{GangDemand: []uint32{2, 2}, Ended: job("a", nil, ended, ended)}, "[2] 0 [] []"},
		"two failed jobs":          {&skerryv1.Pool{GangDemand: []uint32{2}, Demand: 2, Ended: slices.Concat(job("a", nil, ended, ended), job("b", nil, ended, ended))}, "[] 2 [] []"},
	} {
		c.pool.Spec = &skerryv1.PoolSpec{MaxPilots: 4, MaxNodes: 4}
		plan := scaler{idleTimeout: time.Minute, backoff: time.Minute}.plan(c.pool, time.Time{}, now)
		names := func(pilots []*skerryv1.Pilot) (all []string) {
			for _, p := range pilots {
				all = append(all, p.Name)
			}
			return all
		}
		if got := fmt.Sprint(plan.groups, plan.submit, names(plan.retire), names(plan.withdraw)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A changed script would cost a queued job its place after an upgrade.
func TestScriptOfOneNodeIsStable(t *testing.T) {
	c, err := load(t, "coordinators: [head]\nstate_dir: /s\npools: {a: {time_limit: 60, max_nodes: 2, runnerd: /r, runnerd_config: /c, setup: prepare}}")
	if err != nil {
		t.Fatal(err)
	}
	want := "#!/bin/bash -l\n#SBATCH " + strings.Join(strings.Fields(`--job-name=p --nodes=1 --ntasks=1 --cpus-per-task=1 --time=60 --signal=B:USR1@300
		--chdir=/s/a --output=/s/a/p.log --open-mode=append --export=NONE --no-requeue`), "\n#SBATCH ") + "\nset -e\nprepare\nunset SKERRY_TOKEN\nexec /r pilot \\\n  " +
		strings.Join(strings.Fields("https://head:7420 --name=p --token-file=/s/a/p.token --config=/c --time-limit=1h0m0s --handover=5m0s --label=pool=a"), " \\\n  ") + "\n"
	if got := c.Script("a", "p"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestEachTaskStartsItsOwnPilot(t *testing.T) {
	const text = "$(exit 3) `exit 4` it's \"a\" \\ ; * #"
	c, err := load(t, "state_dir: it's $a dir\npools:\n  a:\n    time_limit: 5\n    runnerd: echo\n    setup: echo \"GPUs $SLURM_JOB_GPUS\"\n    labels:\n      note: |-\n        "+text)
	if err != nil {
		t.Fatal(err)
	}
	files, bin := c.files("a"), t.TempDir()
	const srun = "#!/bin/bash\nwhile [[ $1 = --* ]]; do shift; done\nfor i in 0 1 2; do SLURM_PROCID=$i SLURM_STEP_GPUS=$i \"$@\"; done\n"
	if err := os.WriteFile(bin+"/srun", []byte(srun), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := files.create("m", "", ""); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("bash", "-c", c.Script("a", "m", "z", "b"))
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + bin, "SLURM_JOB_GPUS=0"}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for i, pilot := range []string{"m", "b", "z"} {
		log, _ := os.ReadFile(files.path(pilot, logFile))
		start := fmt.Sprintf("GPUs %d\npilot --name=%s --token-file=%s ", i, pilot, files.path(pilot, tokenFile))
		if !strings.HasPrefix(string(log), start) || !strings.HasSuffix(string(log), " --label=note="+text+"\n") || !files.exited(pilot) {
			t.Errorf("%s has exited: %t, with the log %s", pilot, files.exited(pilot), log)
		}
	}
}
