package containerd

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	bpf "github.com/elastic/go-seccomp-bpf"
)

// A shim that containerd has forgotten is ended, and no other.
func TestForgottenShimIsEnded(t *testing.T) {
	start := func(args ...string) *exec.Cmd {
		cmd := exec.Command("/bin/sh")
		cmd.Args = append([]string{args[0], "-c", "read -r line"}, args[1:]...)
		if _, err := cmd.StdinPipe(); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return cmd
	}
	const shim = "/usr/bin/containerd-shim-runc-v2"
	forgotten := start(shim, "-namespace", "skerry", "-id", "ex_1", "-address", "/run/containerd/containerd.sock")
	others := []*exec.Cmd{
		start(shim, "-namespace", "skerry", "-id", "ex_12", "-address", "/run/containerd/containerd.sock"),
		start(shim, "-namespace", "other", "-id", "ex_1", "-address", "/run/containerd/containerd.sock"),
		start("/bin/sh", "-namespace", "skerry", "-id", "ex_1", "-address", "/run/containerd/containerd.sock"),
	}
	if err := killShims("skerry", "ex_1"); err != nil {
		t.Fatal(err)
	}
	var exit *exec.ExitError
	if err := forgotten.Wait(); !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("the shim ended with %v", err)
	}
	for _, other := range others {
		if !alive(other.Process.Pid) {
			t.Errorf("%q was ended", other.Args)
		}
	}
}

// Linux before 5.3 has no pidfd_open.
func TestShimIsEndedWithoutPidfd(t *testing.T) {
	const child = "SKERRY_TEST_NO_PIDFD"
	if os.Getenv(child) == "" {
		cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	policy := bpf.Policy{DefaultAction: bpf.ActionAllow, Syscalls: []bpf.SyscallGroup{
		{Names: []string{"pidfd_open", "pidfd_send_signal"}, Action: bpf.ActionErrno | bpf.Action(syscall.ENOSYS)}}}
	if err := bpf.LoadFilter(bpf.Filter{NoNewPrivs: true, Flag: bpf.FilterFlagTSync, Policy: policy}); err != nil {
		t.Fatal(err)
	}
	TestForgottenShimIsEnded(t)
}

// alive is false for one that ended and was not waited for.
func alive(pid int) bool {
	var info syscall.WaitStatus
	got, err := syscall.Wait4(pid, &info, syscall.WNOHANG, nil)
	return err == nil && got == 0
}
