package ending

import (
	"slices"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The causes of suspicions. docs/guides/faults.md describes them.
const (
	ImageWait = "image_wait"
)

// TimeoutExitCode is that of timeout(1) when it has ended its command.
const TimeoutExitCode = 124

// killSignals are those with which a timeout ends a command, and the exit codes with which a shell reports them.
// A crash, such as SIGSEGV, is no deadline.
var killSignals = map[string]int32{"SIGHUP": 129, "SIGINT": 130, "SIGKILL": 137, "SIGALRM": 142, "SIGTERM": 143}

// LooksLikeDeadline reports whether a command was killed or cut off, or exited as timeout(1) does.
func LooksLikeDeadline(v *skerryv1.Verdict) bool {
	switch v.GetKind() {
	case skerryv1.VerdictTimedOut, skerryv1.VerdictCancelled:
		return true
	case skerryv1.VerdictSignaled:
		return killSignals[v.Signal] != 0
	case skerryv1.VerdictExited:
		for _, code := range killSignals {
			if v.GetExitCode() == code {
				return true
			}
		}
		return v.GetExitCode() == TimeoutExitCode
	}
	return v.GetReason() == problem.InstanceNotRunning
}

// Suspect annotates a verdict whose kind and exit code are final. It changes no other field, and does nothing if detail is "".
func Suspect(v *skerryv1.Verdict, cause, detail string) {
	if detail != "" {
		v.Suspicions = MergeSuspicions(v.Suspicions, &skerryv1.Suspicion{Cause: cause, Detail: detail, Deadline: LooksLikeDeadline(v)})
	}
}

// MergeSuspicions returns one suspicion for each cause: the first with a deadline, or else the first.
// It does not modify its arguments, and the result shares their messages.
func MergeSuspicions(known []*skerryv1.Suspicion, more ...*skerryv1.Suspicion) []*skerryv1.Suspicion {
	all := slices.Clone(known)
	for _, s := range more {
		i := slices.IndexFunc(all, func(other *skerryv1.Suspicion) bool { return other.Cause == s.Cause })
		switch {
		case i < 0:
			all = append(all, s)
		case s.Deadline && !all[i].Deadline:
			all[i] = s
		}
	}
	return all
}

// AddsSuspicion reports whether MergeSuspicions would change known.
func AddsSuspicion(known []*skerryv1.Suspicion, more ...*skerryv1.Suspicion) bool {
	return !slices.Equal(known, MergeSuspicions(known, more...))
}

// Deadlines returns the suspicions whose end looks like a deadline.
func Deadlines(all []*skerryv1.Suspicion) []*skerryv1.Suspicion {
	return slices.DeleteFunc(slices.Clone(all), func(s *skerryv1.Suspicion) bool { return !s.Deadline })
}
