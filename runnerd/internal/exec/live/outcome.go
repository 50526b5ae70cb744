package live

import (
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/gang"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// reasons are the causes that the API names.
var reasons = map[exitcause.Cause]string{exitcause.InstanceStopped: problem.InstanceNotRunning, exitcause.HeadLost: gang.ReasonHeadLost}

// Outcome maps the supervisor's exit to the state and verdict of the record.
func Outcome(exit supervisor.Exit) (string, *skerryv1.Verdict) {
	v := &skerryv1.Verdict{Kind: string(exit.Kind), Reason: reasons[exit.Cause], Signal: exit.Signal, Detail: Detail(exit), Limit: exit.Limit, LeftoverProcesses: exit.LeftoverProcesses}
	v.UnknownUser, v.UnknownGroup = exit.Unknown.User, exit.Unknown.Group
	if cause := string(exit.Cause); ending.Owner(cause) != "" {
		ending.Mark(v, cause)
	}
	if exit.HostMemory {
		ending.Mark(v, ending.HostMemory)
	}
	if exit.Code != nil {
		code := int32(*exit.Code)
		v.ExitCode = &code
	}
	switch exit.Kind {
	case supervisor.KindExited:
		if exit.Code != nil && *exit.Code == 0 {
			return skerryv1.StateCompleted, v
		}
		return skerryv1.StateFailed, v
	case supervisor.KindCancelled:
		return skerryv1.StateCancelled, v
	case supervisor.KindLost:
		return skerryv1.StateUnknown, v
	case supervisor.KindSignaled, supervisor.KindTimedOut, supervisor.KindOOMKilled, supervisor.KindQuotaExceeded, supervisor.KindStartFailed:
		return skerryv1.StateFailed, v
	}
	v.Kind, v.Detail = skerryv1.VerdictLost, "verdict of an unknown kind: "+string(exit.Kind)
	return skerryv1.StateUnknown, v
}

var absolutePath = regexp.MustCompile(`/[^\s:;,'"()]+`)

// Detail is the detail as an agent may see it. What the supervisor
// says of the sandbox's set-up and of control groups can name paths of the
// host, which the daemon's log has; where the command itself could not be
// started, the path is the agent's own.
func Detail(exit supervisor.Exit) string {
	refused := exit.Cause == exitcause.BadUser || exit.Cause == exitcause.BadDirectory || exit.Cause == exitcause.BadEnvironment
	if exit.Kind == supervisor.KindStartFailed && (exit.Code != nil || refused) {
		return exit.Detail
	}
	return absolutePath.ReplaceAllStringFunc(exit.Detail, func(path string) string {
		for _, inside := range []string{sandbox.WorkspaceDir, sandbox.EnvDir, sandbox.HomeDir} {
			if path == inside || strings.HasPrefix(path, inside+"/") {
				return path
			}
		}
		return "[path]"
	})
}

// Usage converts the supervisor's figures.
func Usage(exit supervisor.Exit) *skerryv1.Usage {
	return &skerryv1.Usage{UserCpuUs: uint64(exit.Usage.UserMicros), SystemCpuUs: uint64(exit.Usage.SystemMicros),
		MaxRssBytes: uint64(exit.Usage.MaxRSSBytes), PeakMemoryBytes: uint64(exit.Usage.PeakMemoryBytes),
		ReadBytes: uint64(exit.Usage.ReadBytes), WrittenBytes: uint64(exit.Usage.WrittenBytes)}
}

// SetTimes records when a command ran, and that it is committed now.
func SetTimes(t *skerryv1.Times, exit supervisor.Exit, now time.Time) {
	if !exit.Started.IsZero() {
		t.Started = timestamppb.New(exit.Started)
	}
	t.Ended = timestamppb.New(now)
	if !exit.Ended.IsZero() {
		t.Ended = timestamppb.New(exit.Ended)
	}
	t.Committed = timestamppb.New(now)
}
