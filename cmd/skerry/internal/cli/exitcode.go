package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ended turns the end of an execution into the program's exit code.
func ended(a *app, e *skerryv1.Execution) error {
	code, note := exitCode(e)
	if rank := outcome.OnRank(e.Verdict); rank != "" && note == "" { // a note has the detail, which names the rank
		note = fmt.Sprintf("failed%s, which exited with %d", rank, code)
	}
	if e.Emulated != "" && e.GetVerdict().GetKind() == skerryv1.VerdictTimedOut {
		note += "; it ran under emulation, which is many times slower"
	}
	if note != "" && !a.json {
		_, _ = fmt.Fprintf(a.stderr, "skerry: execution %s %s\n", e.Id, note+display.OneLine(a.upRemedy(nil, note)))
	}
	if hint := e.GetVerdict().GetHint(); hint != "" && !a.json {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(inCLITerms(hint)))
	}
	if late := outcome.Suspicions(ending.Deadlines(e.GetVerdict().GetSuspicions())); late != "" && !a.json {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(late))
	}
	if lost := notStored(e.GetSnapshot()); lost != "" && !a.json {
		_, _ = fmt.Fprintf(a.stderr, "skerry: the workspace's snapshot lacks %s\n", lost)
	}
	if !a.json {
		a.warnUnfinished(e)
		a.warnRankFiles(e)
	}
	if code == 0 {
		return nil
	}
	return &exitError{code: code}
}

// inCLITerms replaces the tools and parameters in a hint with commands and flags.
func inCLITerms(hint string) string {
	return strings.NewReplacer("environment_create", "skerry env create", "environment_install", "skerry env install", "environment_list", "skerry env list",
		"environment_id", "--env", "shell_mode", "--shell-mode", "persistent_home", "--persistent-home", "timeout_s", "--timeout", "scriptPath", "--script",
		"set join", "set --join", "set network", "set --network", "set npu", "set --npu", "set shm", "set --shm", "set memory", "set --memory",
		"instance_change, operation resume and latest_environment", "skerry instance resume ID --latest-environment",
		"instance_start", "skerry instance start", "with user ", "with --user ",
		"with background and concurrent", "with --background and --concurrent").Replace(hint)
}

// notStored names what a snapshot lacks, unless that is sockets and the like, which
// nobody expects in it.
func notStored(s *skerryv1.Snapshot) string {
	for _, x := range s.GetSkipped() {
		if !slices.Contains([]string{"file", "dir", "symlink"}, x.Kind) {
			continue
		}
		out := fmt.Sprintf("%.200s (%s: %s)", display.OneLine(x.Path), x.Kind, x.Reason)
		if s.SkippedCount > 1 {
			out += fmt.Sprintf(" and others, %d in all", s.SkippedCount)
		}
		return out
	}
	return ""
}

// exitCode is the command's own where it has one, else as shells have it.
func exitCode(e *skerryv1.Execution) (int, string) {
	if !skerryv1.Terminal(e.State) {
		return exitStillRunning, "is still " + e.State + waitingSuffix(e) + "; follow it with: skerry exec logs --follow " + e.Id
	}
	v := e.Verdict
	detail := ""
	if v.GetDetail() != "" {
		detail = ": " + display.OneLine(display.WithUnits(v.Detail))
	}
	if notice := ending.Notice(v); notice != "" && !slices.Contains([]string{skerryv1.VerdictCancelled, skerryv1.VerdictLost, skerryv1.VerdictStartFailed}, v.Kind) {
		return exitOwnError, "was " + notice + detail
	}
	switch v.GetKind() {
	case skerryv1.VerdictExited:
		return int(v.GetExitCode()), ""
	case skerryv1.VerdictSignaled:
		return 128 + signalNumber(v.Signal), "was ended by " + v.Signal + detail
	case skerryv1.VerdictStartFailed:
		if v.ExitCode != nil {
			return int(*v.ExitCode), "did not start" + detail
		}
		return exitOwnError, "did not start" + detail
	case skerryv1.VerdictTimedOut:
		return killed, "timed out" + detail
	case skerryv1.VerdictCancelled:
		return killed, "was cancelled" + detail
	case skerryv1.VerdictOOMKilled:
		return killed, "ran out of memory" + detail
	case skerryv1.VerdictQuotaExceeded:
		if v.GetExitCode() != 0 { // it ended by itself
			return int(v.GetExitCode()), "exceeded the limit of " + v.Limit + detail
		}
		if v.ExitCode != nil {
			return 1, "exceeded the limit of " + v.Limit + detail
		}
		return killed, "exceeded the limit of " + v.Limit + detail
	}
	return exitOwnError, "has an unknown outcome" + detail
}

const killed = 128 + int(syscall.SIGKILL)

// linuxSignals are in the order of their numbers on a runner, which differ from
// those of macOS and Windows.
const linuxSignals = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"

func signalNumber(name string) int {
	return cmp.Or(slices.Index(strings.Fields(linuxSignals), strings.TrimPrefix(name, "SIG"))+1, int(syscall.SIGKILL))
}
