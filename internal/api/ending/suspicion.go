package ending

import (
	"maps"
	"slices"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The causes of suspicions. docs/guides/faults.md describes them.
const (
	ImageWait      = "image_wait"
	DiskWait       = "disk_wait"
	DeviceShared   = "device_shared"
	DeviceWarning  = "device_warning"
	IdleConnection = "idle_connection"
	MemoryKill     = "memory_kill"
)

// IsWait reports whether a cause is that of a suspicion that has slowed work down.
func IsWait(cause string) bool { return cause == ImageWait || cause == DiskWait }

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
		return ReportsKill(v.GetExitCode()) || v.GetExitCode() == TimeoutExitCode
	}
	return v.GetReason() == problem.InstanceNotRunning
}

// ReportsKill reports whether a shell or an init exits with this code after a timeout's signal has killed its child.
func ReportsKill(exitCode int32) bool {
	return slices.Contains(slices.Collect(maps.Values(killSignals)), exitCode)
}

// Suspicion is what the runner has noticed, before it knows the end of the work. The zero value is none.
type Suspicion struct{ Cause, Detail string }

// Suspect annotates a verdict whose kind and exit code are final. It changes no other field, and skips a suspicion without a detail.
func Suspect(v *skerryv1.Verdict, all ...Suspicion) {
	for _, s := range all {
		if s.Detail != "" {
			v.Suspicions = MergeSuspicions(v.Suspicions, &skerryv1.Suspicion{Cause: s.Cause, Detail: s.Detail, Deadline: mayHaveCutOff(s.Cause, v)})
		}
	}
}

// SuspectRanks annotates a gang's final verdict with the suspicions of its ranks. Only the gang's own end
// can look like a deadline, because the failure of one rank always stops the others.
func SuspectRanks(gang *skerryv1.Execution) {
	for _, rank := range gang.Ranks {
		for _, s := range rank.GetVerdict().GetSuspicions() {
			Suspect(gang.Verdict, Suspicion{s.Cause, s.Detail})
		}
	}
}

// mayHaveCutOff decides whether --fail-on-fault counts a suspicion. Most causes only slow work down, which
// matters if it had a deadline. Two have ended something, and it is unknown only whether the task needed it.
func mayHaveCutOff(cause string, v *skerryv1.Verdict) bool {
	switch cause {
	case MemoryKill: // a script can survive its child, and exit with 0
		return true
	case IdleConnection: // a program that uses the connection gets an error
		return v.Kind != skerryv1.VerdictExited || v.GetExitCode() != 0
	}
	return LooksLikeDeadline(v)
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
