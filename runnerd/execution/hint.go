package execution

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"skerry.internal/internal/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/hint"
	"skerry.internal/runnerd/internal/shell"
	"skerry.internal/sandbox"
)

const (
	// hintOutput is how much of the end of each stream a hint considers.
	hintOutput = 4 << 10
	// hintJoins is how many executions a hint offers to join.
	hintJoins = 4
)

// hint returns Verdict.hint. A cause in the sandbox takes precedence over strict mode.
func (x *live) hint(ctx context.Context, v *skerryv1.Verdict, cause exitcause.Cause, stdout, stderr string, others *liveSet) string {
	l := &x.launch
	switch {
	case l.Build != nil:
		return "" // the revision explains its failure
	case v.Kind == skerryv1.VerdictOOMKilled && l.served():
		return "the instance reached its memory limit; end some of its processes, or start one with more memory"
	case v.Kind == skerryv1.VerdictOOMKilled:
		return "the command reached its memory limit; set memory to a larger size, if the runner allows it"
	case l.Job != nil:
		return "" // the operator defines the command
	case v.Kind == skerryv1.VerdictTimedOut:
		return "the command reached its time limit; set timeout_s to a larger value, if the runner allows it"
	case v.Kind == skerryv1.VerdictStartFailed && cause == exitcause.ChdirFailed:
		return "the working directory is missing or not accessible; create it first, or choose another"
	case v.ExitCode == nil:
		return ""
	}
	x.mu.Lock()
	c := x.record.Command // it never changes
	x.mu.Unlock()
	run := hint.Run{Command: cmp.Or(c.GetShell(), strings.Join(c.GetArgv(), " ")), Output: end(stdout) + "\n" + end(stderr), Failed: v.GetExitCode() != 0,
		Networks: l.Networks, HostNetwork: l.HostNetwork, Joined: l.Attachments.Join != "", Environment: l.Environment != "", PersistentHome: l.Attachments.PersistentHome, HasDevices: l.Devices != nil}
	run.SharesVolumes = l.leads() && len(l.Attachments.Volumes) > 0
	run.MayStartInstance = l.MayStartInstance
	if l.Network != skerryv1.NetworkNone {
		run.Network = l.Network
	}
	if l.Instance != nil {
		run.OneID = l.Instance.OneID
		return hint.InInstance(run, l.Instance.HostSystem)
	}
	if !run.Failed {
		return hint.Of(run)
	}
	if c.GetScriptPath() != "" {
		run.Command = x.scriptHead(ctx, c.ScriptPath)
	}
	if v.Kind == skerryv1.VerdictStartFailed && len(c.GetArgv()) > 0 && v.GetExitCode() == 127 {
		run.Output = c.Argv[0] + ": command not found"
	}
	run.Beside = others.runningBeside(x)
	return cmp.Or(scriptHint(c, stderr), hint.Of(run), strictHint(c, run, v, stderr))
}

func end(text string) string { return text[max(len(text)-hintOutput, 0):] }

func scriptHint(c *skerryv1.Command, stderr string) string {
	switch {
	case shell.SuggestsCRLF(stderr):
		return "a script may have CRLF line endings or a byte order mark; run it with scriptPath, which accepts them"
	case c.GetScriptPath() != "" && strings.HasSuffix(stderr, sandbox.WorkspaceDir+"/"+c.ScriptPath+": No such file or directory\n"):
		return "the script does not exist; scriptPath is relative to the workspace root, not to cwd"
	}
	return ""
}

func strictHint(c *skerryv1.Command, run hint.Run, v *skerryv1.Verdict, stderr string) string {
	if v.Kind != skerryv1.VerdictExited || c.GetShellMode() == skerryv1.ShellPlain || len(c.GetArgv()) > 0 {
		return ""
	}
	strict := shell.Hint(run.Command, int(v.GetExitCode()), stderr)
	if strict == shell.FailedPipeline && strings.Contains(strings.ToLower(run.Output), "error") {
		return "" // plain bash would only hide that error
	}
	return strict
}

// runningBeside returns the newest of the other running executions in x's workspace.
func (s *liveSet) runningBeside(x *live) (ids []string) {
	for _, other := range s.all() {
		if other != x && other.w == x.w && other.state() == skerryv1.StateRunning {
			ids = append(ids, other.record.Id)
		}
	}
	slices.Sort(ids)
	return ids[max(len(ids)-hintJoins, 0):]
}
