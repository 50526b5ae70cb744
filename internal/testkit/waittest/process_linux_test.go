package waittest

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestAWaitEndsWithItsProcess(t *testing.T) {
	child := exec.Command("sh", "-c", "read line; exit 3")
	input, err := child.StdinPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	test := &timed{TB: t, deadline: time.Now().Add(24 * time.Hour)}
	done := make(chan struct{})
	checks := 0
	go func() {
		defer close(done)
		WhileRunning(test, child.Process, "a port", func() error {
			if checks++; checks == 3 {
				_ = input.Close()
			}
			return errors.New("refused")
		})
	}()
	Receive(t, "the failure", done)
	if checks < 3 || !strings.HasSuffix(test.failure, "has exited before: a port: refused") {
		t.Errorf("%q after %d checks", test.failure, checks)
	}
	if err := child.Wait(); child.ProcessState.ExitCode() != 3 {
		t.Errorf("the status is lost: %v", err)
	}
}

func TestFreezeReturnsWhenTheProcessHasStopped(t *testing.T) {
	child := exec.Command("sleep", "infinity")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	Until(t, "the process runs", func() bool { return hasActiveThread(child.Process.Pid) })
	Freeze(t, child.Process.Pid)
	if hasActiveThread(child.Process.Pid) {
		t.Error("the process still runs")
	}
	_ = child.Process.Kill()
	_ = child.Wait()
}
