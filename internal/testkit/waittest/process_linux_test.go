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
