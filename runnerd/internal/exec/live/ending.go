package live

import (
	"cmp"
	"strings"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/netfallback"
	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/hint"
)

// Ending is what a hint is made from.
type Ending struct {
	Verdict        *skerryv1.Verdict
	Cause          exitcause.Cause
	Stdout, Stderr string
}

// hintOutput is how much of the end of each stream a hint considers.
const hintOutput = 4 << 10

// SandboxHint returns the hint for a command that its sandbox ended, and false if its output decides.
func (e Ending) SandboxHint() (string, bool) {
	if e.Verdict.Cause != ending.HostMemory && (e.Verdict.Kind == skerryv1.VerdictTimedOut || e.Verdict.Kind == skerryv1.VerdictSignaled) {
		if text := hint.OfThreads(tail(e.Stdout) + "\n" + tail(e.Stderr)); text != "" { // Ray hangs, and C++ programs abort
			return text, true
		}
	}
	switch kind := e.Verdict.Kind; {
	case e.Verdict.Cause == ending.HostMemory:
		return "the runner ran out of memory; run it again, and set memory to what it needs, so that other work is killed first", true
	case e.Verdict.Cause == ending.ImageUnavailable && kind != skerryv1.VerdictStartFailed:
		return "files of its image did not arrive; run it again, and if that fails too, check that a runner with the whole image is up", true
	case kind == skerryv1.VerdictOOMKilled:
		return "the command reached its memory limit; set memory to a larger size, if the runner allows it", true
	case strings.Contains(e.Verdict.Detail, exitcause.MemoryLimitReached):
		return "a process was killed at the memory limit while the command ran, so its result may be incomplete; set memory to a larger size", true
	case kind == skerryv1.VerdictTimedOut:
		return "the command reached its time limit; set timeout_s to a larger value, if the runner allows it", true
	case kind == skerryv1.VerdictStartFailed && e.Cause == exitcause.ChdirFailed:
		return "the working directory is missing or not accessible; create it first, or choose another", true
	}
	return "", e.Verdict.ExitCode == nil
}

// Run describes x to package hint.
func (e Ending) Run(x *Execution) hint.Run {
	l, c := &x.Launch, x.Command()
	run := hint.Run{Command: cmp.Or(c.GetShell(), strings.Join(c.GetArgv(), " ")), Output: tail(e.Stdout) + "\n" + tail(e.Stderr), Failed: e.Verdict.GetExitCode() != 0,
		Networks: l.Networks, HostNetwork: l.HostNetwork, Direct: l.Direct, Joined: l.Attachments.Join != "", Environment: l.Environment != "",
		PersistentHome: l.Attachments.PersistentHome, HasDevices: l.Devices != nil, MayStartInstance: l.MayStartInstance}
	run.NoSockets = strings.HasSuffix(x.record.GetTier(), netfallback.NoSockets)
	if l.Network != skerryv1.NetworkNone {
		run.Network = l.Network
	}
	return run
}

func tail(text string) string { return text[max(len(text)-hintOutput, 0):] }
