package devices

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// inJob starts a program as Slurm's job_container/tmpfs or a container does: in a
// mount namespace of its own, without the full set of capabilities.
var inJob = []string{"unshare", "--mount", "setpriv", "--bounding-set=-audit_read"}

// ascendKernel simulates uda_access.c of the vendor's driver. An open assigns the chip
// to the caller's mount namespace until the oldest process there exits.
type ascendKernel struct {
	mu      sync.Mutex
	owners  map[byte]chipOwner
	opens   [4]int
	refused int
}

type chipOwner struct {
	namespace string
	oldest    int
}

func mountNamespace(pid int) string {
	name, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", pid))
	return name
}

func (k *ascendKernel) open(pid int, chip byte) bool {
	caller := chipOwner{mountNamespace(pid), pid}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if other, err := strconv.Atoi(e.Name()); err == nil && other < caller.oldest && mountNamespace(other) == caller.namespace {
			caller.oldest = other
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.opens[chip]++
	if o, ok := k.owners[chip]; ok && o.namespace != caller.namespace && mountNamespace(o.oldest) == o.namespace {
		k.refused++
		return false
	}
	k.owners[chip] = caller
	return true
}

func (k *ascendKernel) serve(l *net.UnixListener) {
	for {
		conn, err := l.AcceptUnix()
		if err != nil {
			return
		}
		var peer *unix.Ucred
		if raw, err := conn.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { peer, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
		}
		chip := []byte{0}
		if _, err := conn.Read(chip); err == nil && peer != nil && k.open(int(peer.Pid), chip[0]) {
			_, _ = conn.Write([]byte("y"))
		}
		_ = conn.Close()
	}
}

func (k *ascendKernel) counts() (opens [4]int, refused int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.opens, k.refused
}

// lockingSite returns a simulated host with four 310P chips. Its set_env.sh loads the
// driver's library, as ATB's does through PyTorch.
func lockingSite(t *testing.T) (root, config string, kernel *ascendKernel) {
	t.Helper()
	root, config = ascendSite(t)
	install := exec.Command("bash", "-ec", `install -m 755 testdata/ascend/npu_smi.py "$1/npu-smi"; cd "$1"
rm dev/davinci?; for n in 0 1 2 3; do mknod -m 660 dev/davinci$n c 1 $((3 + 2 * n)); chgrp 1000 dev/davinci$n; done
echo "$1/npu-smi info || true" >>nnal/atb/set_env.sh`, "bash", root)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: root + "/driver/kernel"})
	if err == nil {
		err = os.Chmod(root+"/driver/kernel", 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	kernel = &ascendKernel{owners: map[byte]chipOwner{}}
	var serving sync.WaitGroup
	serving.Go(func() { kernel.serve(l) })
	t.Cleanup(func() { _ = l.Close(); serving.Wait() })
	return root, strings.Replace(config, "scan: host, ", "", 1), kernel
}

func TestI8AscendOutsideTheHostMountNamespace(t *testing.T) {
	t.Parallel()
	_, config, kernel := lockingSite(t)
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
	before, _ := kernel.counts()
	d.Kill()
	d.Start()
	d.AwaitChips(t, "hhff")
	d.Admin().WantOutput(t, "npu-smi info | grep -c 310P3; echo $ATB_TUNING", &skerryv1.RunOptions{Npu: 2}, "2\nsite\n")
	d.AwaitChips(t, "hhff")
	wantDoctor(t, inJob, config+"data_dir: "+d.Dir+"/data/runner\n", nil, true, "ok     skip ascend1:", "ok     smoke test ascend2 ascend3:")
	if after, refused := kernel.counts(); after[0] != before[0] || after[1] != before[1] || refused > 0 {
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
	root, config, kernel := lockingSite(t)
	config = strings.Replace(config, "npu: {", "npu: {only: [ascend2, ascend3], ", 1)
	// A pilot's user, who may be unable to reach the programs and the configuration.
	const copyAndRun = `install -m 755 -t "$0" "$1" "$1-shim" "$5"
exec setpriv --reuid 54321 --regid 54321 --groups 1000 "$0/runnerd" doctor --npu --config "$0/runnerd.yaml" "${@:6}"`
	asUser := []string{"unshare", "--mount", "bash", "-ec", copyAndRun, root}
	wantDoctor(t, asUser, config, nil, true, "npu-smi 23.0.2.1", "card 64, chip 1, logic id 3, physical id 3", "topology 300i-duo", "(/dev/davinci0): works", "ok     smoke test ascend2 ascend3:")
	python := virtualEnvironment(t, root, "mindspore", fmt.Sprintf("import os\nos.system('%s/npu-smi info')\nraise OSError('broken')", root))
	wantDoctor(t, asUser, config, []string{"--python", python, "--framework", "mindspore"}, false, "Outside the sandbox the step fails too", "OSError: broken")
	if opens, refused := kernel.counts(); opens[0]+opens[1]+refused > 0 {
		t.Errorf("opens of each chip: %v, refused: %d", opens, refused)
	}
}
