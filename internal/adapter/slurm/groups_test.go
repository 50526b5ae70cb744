package slurm

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A changed script would cost a queued job its place after an upgrade.
func TestScriptOfOneNodeIsStable(t *testing.T) {
	c, err := load(t, "coordinators: [head]\nstate_dir: /s\npools: {a: {time_limit: 60, max_nodes: 2, runnerd: /r, runnerd_config: /c, setup: prepare}}")
	if err != nil {
		t.Fatal(err)
	}
	want := "#!/bin/bash -l\n#SBATCH " + strings.Join(strings.Fields(`--job-name=p --nodes=1 --ntasks=1 --cpus-per-task=1 --time=60 --signal=B:USR1@300
		--chdir=/s/a --output=/s/a/p.log --open-mode=append --export=NONE --no-requeue`), "\n#SBATCH ") + "\nset -e\nprepare\nunset SKERRY_TOKEN\nexec /r pilot \\\n  " +
		strings.Join(strings.Fields("https://head:7420 --name=p --token-file=/s/a/p.token --config=/c --time-limit=1h0m0s --handover=5m0s --label=pool=a"), " \\\n  ") + "\n"
	queued := files(t.TempDir())
	if err := queued.create("p", want, ""); err != nil {
		t.Fatal(err)
	}
	got := c.Script("a", "p")
	if !queued.outdated("p", strings.Replace(got, "prepare", "other", 1)) {
		t.Error("another setup does not outdate the job")
	}
	if queued.outdated("p", got) {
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
