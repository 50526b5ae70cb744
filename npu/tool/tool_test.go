package tool

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/npu"
)

// pidOf waits until a script has written its process number.
func pidOf(t *testing.T, file string) int {
	t.Helper()
	var text []byte
	waittest.Until(t, "the script starts", func() bool {
		text, _ = os.ReadFile(file)
		return strings.HasSuffix(string(text), "\n")
	})
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

func gone(t *testing.T, pid int) bool {
	return waittest.Poll(t, func() error {
		if state, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil && !strings.Contains(string(state), ") Z ") {
			return errors.New("it runs")
		}
		return nil
	}) == nil
}

// A tool that hangs is asked again and again: each child left would add up.
func TestNoChildIsLeft(t *testing.T) {
	for name, script := range map[string]string{"of a tool that hangs": "sleep 600 & echo $! >$PID; wait", "that keeps the output": "sleep 600 & echo $! >$PID"} {
		t.Run(name, func(t *testing.T) {
			file := t.TempDir() + "/pid"
			_, _, _ = Command{Path: "/bin/sh", Args: []string{"-c", script}, Env: []string{"PID=" + file}, Timeout: 3 * time.Second, Stuck: new(Stuck)}.Run(t.Context())
			if pid := pidOf(t, file); !gone(t, pid) {
				t.Errorf("the tool's child %d lives on", pid)
			}
		})
	}
}

// A frozen group stands for a driver that keeps its tool in the kernel: signals wait.
func TestToolThatCannotBeKilled(t *testing.T) {
	group, err := os.MkdirTemp("/sys/fs/cgroup/freezer", "tool-test-")
	if err != nil {
		t.Skip("no freezer of cgroups, version 1: ", err)
	}
	thaw := func() { _ = os.WriteFile(group+"/freezer.state", []byte("THAWED"), 0o644) }
	t.Cleanup(func() {
		thaw()
		waittest.For(t, "the group is empty", func() error { return os.Remove(group) })
	})
	script := "echo FROZEN >" + group + "/freezer.state; echo $$ >" + group + "/tasks; sleep 600"
	c := Command{Path: "/bin/sh", Args: []string{"-c", script}, Timeout: 3 * time.Second, Stuck: new(Stuck)}
	for _, want := range []string{"nor could it be killed", "1 earlier runs of sh"} {
		if _, _, fault := c.Run(t.Context()); fault == nil || fault.Reason != npu.ReasonTimeout || !strings.Contains(fault.Detail, want) {
			t.Errorf("%v, want %s", fault, want)
		}
	}
	thaw()
	c.Path, c.Args = "/bin/true", nil
	waittest.Until(t, "the tool is asked again when the earlier run has ended", func() bool {
		_, _, fault := c.Run(t.Context())
		return fault == nil
	})
}

func TestRun(t *testing.T) {
	tests := map[string]struct {
		script string
		out    string
		code   int
		want   npu.Reason
	}{
		"prints":     {"echo $LC_ALL $MORE; echo more >&2", "C it\nmore\n", 0, ""},
		"fails":      {"echo no; exit 9", "no\n", 9, ""},
		"hangs":      {"exec sleep 600", "", -1, npu.ReasonTimeout},
		"hands over": {"sleep 5 & echo yes", "yes\n", 0, ""},
		"floods":     {"head -c 3000 /dev/zero", "", -1, npu.ReasonToolFailed},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			c := Command{Path: "/bin/sh", Args: []string{"-c", test.script}, Env: []string{"MORE=it"}, Timeout: 30 * time.Second, MaxOutput: 2000, Stuck: new(Stuck)}
			if name == "hangs" {
				c.Timeout = 200 * time.Millisecond
			}
			out, code, fault := c.Run(t.Context())
			if out != test.out || code != test.code || (fault == nil) != (test.want == "") || fault != nil && fault.Reason != test.want {
				t.Errorf("%.100q %d %v", out, code, fault)
			}
		})
	}
	if _, _, fault := (Command{Path: "/none", Timeout: time.Second, Stuck: new(Stuck)}).Run(t.Context()); fault == nil || fault.Reason != npu.ReasonToolMissing {
		t.Errorf("%v", fault)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, fault := (Command{Path: "/bin/true", Timeout: time.Second, Stuck: new(Stuck)}).Run(ctx); fault == nil || fault.Reason != npu.ReasonTimeout {
		t.Errorf("%v", fault)
	}
}
