package live

import (
	"testing"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor"
)

func TestI7VerdictsNameNoHostPath(t *testing.T) {
	code := 127
	for _, c := range []struct {
		exit supervisor.Exit
		want string
	}{
		{supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: "the sandbox could not be set up: bwrap: Can't bind /var/lib/skerry/ws: denied (exit 1)"},
			"the sandbox could not be set up: bwrap: Can't bind [path]: denied (exit 1)"},
		{supervisor.Exit{Kind: supervisor.KindCancelled, Detail: "remove cgroup /sys/fs/cgroup/memory/x: busy"}, "remove cgroup [path]: busy"},
		{supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: "bwrap: Can't chdir to /workspace/nowhere: No such file"}, "bwrap: Can't chdir to /workspace/nowhere: No such file"},
		{supervisor.Exit{Kind: supervisor.KindStartFailed, Code: &code, Detail: "/workspace/x: not found"}, "/workspace/x: not found"},
		{supervisor.Exit{Kind: supervisor.KindStartFailed, Cause: exitcause.BadUser, Detail: "not in /etc/passwd"}, "not in /etc/passwd"},
		{supervisor.Exit{Kind: supervisor.KindCancelled, Detail: "there is no need; remove cgroup /sys/fs/cgroup/x: busy"}, "there is no need; remove cgroup [path]: busy"},
	} {
		if _, v := Outcome(c.exit); v.Detail != c.want {
			t.Errorf("%q, want %q", v.Detail, c.want)
		}
	}
}
