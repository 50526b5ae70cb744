// Package slurm tests the provisioner and its pilots against real Slurm daemons.
//
// The tests run in their own PID, network, UTS and mount namespaces, with loopback only and
// an empty /run. They can reach no other Slurm or munge, and leave no process or user.
package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/sandbox/sandboxtest"
)

const (
	insideVariable = "SKERRY_SLURM_TEST"
	binDir         = "/run/bin"
	// Each site has its own user, so its processes can be told from others.
	firstUID, users = 61000, 200
)

// enter runs as init, which reaps Slurm's daemonized processes. Slurm resolves no
// address on a host that has only 127.0.0.1.
const enter = `
hostname localhost
ip link set lo up
ip address add 127.0.0.2/8 dev lo
mount -t tmpfs -o mode=755 none /run
[ ! -d /etc/slurm ] || mount -t tmpfs none /etc/slurm
mkdir /run/bin /run/home
install -m 755 "$1"/{skerry,skerry-dev,coordinator,runnerd,runnerd-shim,runnerd-tools} /run/bin
cp /etc/passwd /etc/group /run
for ((id = $2; id < $2 + $3; id++)); do
	echo "user$id:*:$id:$id::/run/home/user$id:/bin/bash" >>/run/passwd
	echo "user$id:*:$id:" >>/run/group
done
mount --bind /run/passwd /etc/passwd
mount --bind /run/group /etc/group
"${@:4}"
exit`

// errMissing is why Slurm cannot run here, or nil.
var errMissing error

//skerry:test needs=slurm exempt=cold,restarted: its tests start their daemons from the manual's commands and from Slurm jobs
func TestMain(m *testing.M) {
	if os.Getenv(insideVariable) != "" {
		os.Exit(m.Run())
	}
	if errMissing = prerequisites(); errMissing != nil {
		os.Exit(m.Run()) // each test reports it
	}
	if err := runInside(); err != nil {
		fmt.Println("e2e/slurm:", err)
		os.Exit(1)
	}
}

func prerequisites() error {
	if os.Geteuid() != 0 || os.Getenv("SKERRY_BIN") == "" {
		return errors.New("needs root and SKERRY_BIN; run it with make, as root")
	}
	for _, program := range []string{"/usr/sbin/slurmctld", "/usr/sbin/slurmd", "/usr/sbin/munged", "/usr/bin/sbatch"} {
		if _, err := os.Stat(program); err != nil {
			return fmt.Errorf("%w; run make setup", err)
		}
	}
	return nil
}

func runInside() error {
	bin, err := filepath.Abs(os.Getenv("SKERRY_BIN"))
	if err != nil {
		return err
	}
	cmd := exec.Command("unshare", "--pid", "--net", "--uts", "--mount-proc", "--fork", "--kill-child", "bash", "-ec", enter, "enter", bin, fmt.Sprint(firstUID), fmt.Sprint(users))
	cmd.Args = append(cmd.Args, os.Args...)
	goProgram, _ := exec.LookPath("go") // only a test that builds an earlier release needs Go and the caches
	cmd.Env = []string{insideVariable + "=1", "PATH=" + binDir + ":/usr/bin:/bin:/usr/sbin:/sbin:" + filepath.Dir(cmp.Or(goProgram, "/usr/bin/go"))}
	for _, name := range []string{sandboxtest.RequireProbesEnv, tooltest.DeclaredEnv, "HOME", "XDG_CACHE_HOME", "GOCACHE", "GOMODCACHE"} {
		if value, found := os.LookupEnv(name); found {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	runtime.LockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}
