package ending

import (
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Mark sets a verdict's cause and owner, and returns the verdict. An earlier fault of the cluster stands.
func Mark(v *skerryv1.Verdict, cause string) *skerryv1.Verdict {
	if v.Owner != Cluster {
		v.Owner, v.Cause = Owner(cause), cause
	}
	return v
}

// Complete marks a verdict that has no owner yet, and returns it. It accepts nil.
func Complete(v *skerryv1.Verdict) *skerryv1.Verdict {
	if v != nil {
		v.Owner, v.Cause = OfVerdict(v)
	}
	return v
}

var (
	byReason = map[string]string{problem.AllocationEnded: PilotEnded, problem.PilotLost: RunnerLost, "HEAD_LOST": RunnerLost}
	byKind   = map[string]string{
		skerryv1.VerdictExited: Exited, skerryv1.VerdictSignaled: Exited, skerryv1.VerdictStartFailed: StartFailed,
		skerryv1.VerdictTimedOut: Timeout, skerryv1.VerdictOOMKilled: Memory, skerryv1.VerdictQuotaExceeded: Disk,
		skerryv1.VerdictCancelled: Requested, skerryv1.VerdictLost: Lost,
	}
)

// OfVerdict returns a verdict's owner and cause, or what its kind and reason imply. Both are "" for nil.
func OfVerdict(v *skerryv1.Verdict) (owner, cause string) {
	if v.GetOwner() != "" {
		return v.Owner, v.Cause
	}
	cause, found := byReason[v.GetReason()]
	if !found {
		cause = byKind[v.GetKind()]
	}
	return Owner(cause), cause
}

// Notice returns the words for a verdict that the cluster owns, and otherwise "".
func Notice(v *skerryv1.Verdict) string {
	if v.GetOwner() != Cluster {
		return ""
	}
	return "hit by the cluster (" + v.Cause + ")"
}
