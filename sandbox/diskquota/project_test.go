package diskquota

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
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
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		o, full := Full(top)
		if !full {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("10 s after the removal still full: %+v", o)
		}
	}
}

func TestProjectQuotaIsNotEverywhere(t *testing.T) {
	if err := Enforced("/proc/self"); !errors.Is(err, ErrNoProjectQuota) {
		t.Errorf("got %v", err)
	}
	if _, full := Full(open(t, t.TempDir())); full {
		t.Error("full without a project")
	}
}
