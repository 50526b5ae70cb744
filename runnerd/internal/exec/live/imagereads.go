package live

import (
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/ondemand"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// ReadsOf examines the image of a command that was launched at a time. Call it before the sandbox's release.
func ReadsOf(m Mounts, x *Execution, exit supervisor.Exit, since time.Time) ondemand.Report {
	if m == nil {
		return ondemand.Report{}
	}
	return m.Reads(x, since, exit.Ended)
}

// MarkReads marks a verdict that waiting for the files of an image, or their loss, can explain.
func MarkReads(reads ondemand.Report, v *skerryv1.Verdict) {
	end := ondemand.Unsuccessful
	switch owner, cause := ending.OfVerdict(v); {
	case owner == ending.Cluster:
		return
	case cause == ending.Timeout:
		end = ondemand.TimedOut
	case v.Kind == skerryv1.VerdictExited && v.GetExitCode() == 0:
		end = ondemand.Succeeded
	}
	if detail := reads.Fault(end); detail != "" {
		Fault{ending.ImageUnavailable, detail}.Mark(v)
	}
}
