package execution

import (
	"context"
	"io"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/shell"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

const scriptHeadBytes = 64 << 10

// scriptHead returns the start of a script. It is empty if the daemon cannot read
// the file; bash then runs it or reports the cause.
func scriptHead(ctx context.Context, w *workspace.Workspace, path string) string {
	view, err := w.LiveView()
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
func (x *live) withInterpreter(ctx context.Context) Launch {
	l, c := x.launch, x.snapshot().GetCommand()
	if path := c.GetScriptPath(); path != "" {
		l.Argv = append(shell.Script(sandbox.WorkspaceDir+"/"+path, scriptHead(ctx, x.w, path), c.ShellMode != skerryv1.ShellPlain), c.Arguments...)
	}
	return l
}

// strictHint returns Verdict.hint.
func (x *live) strictHint(ctx context.Context, v *skerryv1.Verdict, stderr string) string {
	if v.Kind != skerryv1.VerdictExited || v.GetExitCode() == 0 {
		return ""
	}
	c := x.snapshot().GetCommand()
	switch {
	case shell.SuggestsCRLF(stderr):
		return "a script may have CRLF line endings; run it with scriptPath, which accepts them"
	case c.GetShellMode() == skerryv1.ShellPlain:
		return ""
	case c.GetScriptPath() != "":
		return shell.Hint(scriptHead(ctx, x.w, c.ScriptPath), int(v.GetExitCode()), stderr)
	case c.GetShell() != "":
		return shell.Hint(c.Shell, int(v.GetExitCode()), stderr)
	}
	return ""
}
