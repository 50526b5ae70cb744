package execution

import (
	"context"
	"io"
	"strings"

	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/shell"
	"skerry.internal/sandbox"
)

const scriptHeadBytes = 64 << 10

// scriptHead returns the start of a script. It is empty if the daemon cannot read
// the file; bash then runs it or reports the cause.
func scriptHead(ctx context.Context, x *live.Execution, path string) string {
	view, err := x.Workspace.LiveView()
	if rest, ok := strings.CutPrefix(path, skillpack.Dir+"/"); ok {
		view, path = x.Workspace.MountView(x.Launch.Attachments.Skills), rest
	}
	if err != nil {
		return ""
	}
	content, _, err := view.OpenContent(ctx, path)
	if err != nil {
		return ""
	}
	defer func() { _ = content.Close() }()
	head, _ := io.ReadAll(io.NewSectionReader(content, 0, scriptHeadBytes))
	return string(head)
}

// withInterpreter returns x's launch with the command line that its script needs.
// Call it when x starts, because an earlier execution may write the script.
func withInterpreter(ctx context.Context, x *live.Execution) Launch {
	l, c := x.Plan.Launch(), x.Command()
	if path := c.GetScriptPath(); path != "" {
		file := path
		if !strings.HasPrefix(path, "/") {
			file = sandbox.WorkspaceDir + "/" + path
		}
		l.Argv = append(shell.Script(file, scriptHead(ctx, x, path), c.ShellMode != skerryv1.ShellPlain), c.Arguments...)
	}
	return l
}
