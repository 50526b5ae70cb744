package diskquota

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

const (
	testUID     = 54321
	testProject = 54321
)

// asAgent runs a script in dir as a user whom the quota binds: root is exempt.
func asAgent(t *testing.T, dir, script string) error {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: testUID, Gid: testUID}}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// awaitRoom waits until what was removed counts no more: XFS gives its inodes
// back in the background (inodegc), within some jiffies.
func awaitRoom(t *testing.T, top *os.File) {
	t.Helper()
	waittest.For(t, "free space after the removal", func() error {
		if o, full := Full(top); full {
			return fmt.Errorf("still full: %+v", o)
		}
		return nil
	})
}

func TestProjectQuotaIsNotEverywhere(t *testing.T) {
	if err := Enforced("/proc/self"); !errors.Is(err, ErrNoProjectQuota) {
		t.Errorf("got %v", err)
	}
	if _, full := Full(open(t, t.TempDir())); full {
		t.Error("full without a project")
	}
}
