package tools

import (
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestUploadKeepsWhatARunningCommandChanges(t *testing.T) {
	t.Parallel()
	const write, hold = "echo fix >p/a", "exec 3>p/a; echo fix >&3"
	for name, tt := range map[string]struct{ command, edit, path, reason string }{
		"changed file":   {write, "echo mine >a", "p", problem.FileConflict},
		"open file":      {hold, "echo mine >a", "p", problem.FileConflict},
		"single file":    {write, "echo mine >a", "p/a", problem.AlreadyExists},
		"new file":       {"echo fix >p/n; cp p/n p/a", "echo mine | tee b >n", "p", problem.FileConflict},
		"file to folder": {write, "rm a; mkdir a; touch a/f", "p", problem.FileConflict},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := devtest.Shared(t)
			c, token := d.Agent("ann")
			l := newLaptop(t, d, token)
			l.sh("cd allowed; mkdir p; echo first | tee p/a >p/b")
			l.Answers("upload_files", `{"local_path": "p"}`, "uploaded 2 files")
			running := c.Start(t, tt.command+"; touch started; exec sleep 3000", &skerryv1.RunOptions{})
			defer d.Cancel(c, running.Id)
			d.AwaitText(l.MCPSession, "list_files", devtest.ToolArgs{"live": true}, "started")
			l.sh("cd allowed/p; " + tt.edit)
			l.Answers("upload_files", fmt.Sprintf(`{"local_path": %q, "path": %[1]q, "concurrent": true}`, tt.path), tt.reason, "if_exists to overwrite")
			l.Answers("read_file", `{"path": "p/a", "live": true}`, "fix")
		})
	}
}

func TestWholeDirectoryGoesBackWhereItCameFrom(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	l := newLaptop(t, d, token)
	l.sh("cd allowed; mkdir -p data/raw; echo first | tee a >data/raw/b")
	l.Answers("upload_files", `{"local_path": "."}`, "uploaded 2 files")
	c.Sh(t, "echo fix >allowed/a")
	l.Answers("download_files", `{"path": "allowed"}`, "downloaded 1 files")
	c.Sh(t, "echo fix >allowed/data/raw/b")
	l.Answers("download_files", `{"path": "/workspace/allowed/data/raw/b"}`, "allowed/data/raw/b on the person's machine")
	l.sh("cd allowed; grep fix a; grep fix data/raw/b; test ! -e allowed; test ! -e b; echo mine >a")
	l.Answers("upload_files", `{"local_path": "a", "path": "allowed/a"}`, "allowed/a has 5 bytes")

	l.Answers("upload_files", `{"local_path": "data/raw"}`, "uploaded 1 files")
	l.Answers("download_files", `{"path": "raw"}`, "allowed/raw is a new directory", "local_path")
}
