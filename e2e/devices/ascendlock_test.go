package devices

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// inJob starts a program as Slurm's job_container/tmpfs or a container does: in a
// mount namespace of its own, without the full set of capabilities.
var inJob = []string{"unshare", "--mount", "setpriv", "--bounding-set=-audit_read"}

// lockingSite returns a simulated host with four 310P chips. Its set_env.sh loads the
// driver's library, as ATB's does through PyTorch.
func lockingSite(t *testing.T) (root, config string, server *nputest.Ascend) {
	t.Helper()
	server = nputest.NewAscend(t, nputest.Duo, 0, 1, 2, 3)
	if out, err := exec.Command("bash", "-c", `echo "$0/npu-smi info || true" >>$0/nnal/atb/set_env.sh`, server.Root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return server.Root, strings.Replace(ascendConfig(server), "scan: host, ", "", 1), server
}

// counts returns the opens of a lockingSite's chips, and how many were refused.
func counts(server *nputest.Ascend) (opens [4]int, refused int) {
	for i := range opens {
		opens[i] = server.Chip(i).Opens
	}
	return opens, server.Mishaps().Refused
}

func TestI8AscendOutsideTheHostMountNamespace(t *testing.T) {
	t.Parallel()
	_, config, server := lockingSite(t)
	config = strings.Replace(config, "npu: {", "npu: {scan_every: 20ms, ", 1)
	d := devtest.NewUnder(t, inJob, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)})
	d.AwaitChips(t, "ffff")
	anna, _ := d.Agent("anna")
	// This lease has not opened its chips yet, so a scan could take them.
	idle := anna.Start(t, "echo started; sleep 600", &skerryv1.RunOptions{Npu: 2})
	d.Eventually("the lease starts", func() bool { return anna.Log(t, idle.Id, "stdout") != "" })
	if got := ids(anna.Get(t, idle.Id)); got != "ascend0 ascend1" {
		t.Fatalf("the lease has %s", got)
	}
	before, _ := counts(server)
	d.Kill()
	d.Start()
	d.AwaitChips(t, "hhff")
	d.Admin().WantOutput(t, "npu-smi info | grep -c 310P3; echo $ATB_TUNING", &skerryv1.RunOptions{Npu: 2}, "2\nsite\n")
	d.AwaitChips(t, "hhff")
	wantDoctor(t, inJob, config+"data_dir: "+d.Dir+"/data/runner\n", nil, true, "ok     skip ascend1:", "ok     smoke test ascend2 ascend3:")
	if after, refused := counts(server); after[0] != before[0] || after[1] != before[1] || refused > 0 {
		t.Errorf("opens of each chip went from %v to %v, and %d were refused", before, after, refused)
	}
	anna, _ = d.Agent("anna")
	if _, err := anna.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: idle.Id})); err != nil {
		t.Fatal(err)
	}
	d.AwaitChips(t, "ffff")
}

func TestDoctorNPUOutsideTheHostMountNamespace(t *testing.T) {
	t.Parallel()
	root, config, server := lockingSite(t)
	config = strings.Replace(config, "npu: {", "npu: {only: [ascend2, ascend3], ", 1)
	// A pilot's user, who may be unable to reach the programs and the configuration.
	const copyAndRun = `install -m 755 -t "$0" "$1" "$1-shim" "$5"
exec setpriv --reuid 54321 --regid 54321 --groups 1000 "$0/runnerd" doctor --npu --config "$0/runnerd.yaml" "${@:6}"`
	asUser := []string{"unshare", "--mount", "bash", "-ec", copyAndRun, root}
	wantDoctor(t, asUser, config, nil, true, "npu-smi 23.0.2.1", "card 64, chip 1, logic id 3, physical id 3", "topology 300i-duo", "(/dev/davinci0): works", "ok     smoke test ascend2 ascend3:")
	python := virtualEnvironment(t, root, "mindspore", fmt.Sprintf("import os\nos.system('%s/npu-smi info')\nraise OSError('broken')", root))
	wantDoctor(t, asUser, config, []string{"--python", python, "--framework", "mindspore"}, false, "Outside the sandbox the step fails too", "OSError: broken")
	if opens, refused := counts(server); opens[0]+opens[1]+refused > 0 {
		t.Errorf("opens of each chip: %v, refused: %d", opens, refused)
	}
}
