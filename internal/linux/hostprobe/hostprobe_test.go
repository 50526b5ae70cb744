package hostprobe

import (
	"context"
	"errors"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestInconclusivePrograms(t *testing.T) {
	for script, want := range map[string]bool{
		"exit 0":                                   false,
		"echo No module named pip >&2; exit 1":     false,
		"echo No space left on device >&2; exit 1": false,
		"ulimit -c 0; kill -ILL $$":                false,
		"kill -KILL $$":                            true,
		"exit 137":                                 true,
		"echo Cannot allocate memory >&2; exit 1":  true,
	} {
		_, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", script).Output()
		if Inconclusive(err) != want {
			t.Errorf("%s: %v, want inconclusive %t", script, err, want)
		}
	}
}

func TestTimeoutIsInconclusive(t *testing.T) {
	if _, err := Output(t.Context(), 10*time.Millisecond, "sleep", "600"); !errors.Is(err, ErrInconclusive) {
		t.Error(err)
	}
}

func TestRunRepeatsOnlyInconclusiveProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, results := range [][]error{{syscall.EPERM}, {syscall.EAGAIN, nil}, {syscall.EMFILE, syscall.ENOSYS}, {syscall.ENOMEM, syscall.EINTR, syscall.ENOSPC}} {
			calls := 0
			_, err := Run(t.Context(), func(context.Context) (int, error) {
				calls++
				return 0, results[calls-1]
			})
			if calls != len(results) || !errors.Is(err, results[calls-1]) || errors.Is(err, ErrInconclusive) != (calls == attempts) {
				t.Errorf("%v: %d calls, %v", results, calls, err)
			}
		}
	})
}
