package protocol

import (
	"strings"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// SandboxEnded reports whether the end of its sandbox cut a process off.
func SandboxEnded(v *skerryv1.Verdict) bool {
	if v.GetReason() == "" { // a runner of API level 4 has only the text
		cause, _ := exitcause.OfReleased(v.GetKind(), v.GetDetail())
		return cause == exitcause.InstanceStopped
	}
	return v.Reason == problem.InstanceNotRunning || v.Reason == problem.AllocationEnded
}

// LimitReached describes the limit at which a command or one of its children was killed, or returns "".
func LimitReached(v *skerryv1.Verdict) string {
	if v.GetKind() != skerryv1.VerdictOOMKilled && v.GetKind() != skerryv1.VerdictQuotaExceeded {
		return ""
	}
	return strings.TrimSuffix(v.Detail+"; "+v.Hint, "; ")
}
