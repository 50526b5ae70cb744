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
// stopped says that the command was asked to end, so that even exit code 0 is no success.
func MarkReads(reads ondemand.Report, v *skerryv1.Verdict, stopped bool) {
	if owner, _ := ending.OfVerdict(v); owner == ending.Cluster {
		return
	}
	end := ondemand.Unsuccessful
	if v.Kind == skerryv1.VerdictExited && v.GetExitCode() == 0 && !stopped {
		end = ondemand.Succeeded
	}
	if detail := reads.Fault(end); detail != "" {
		Fault{ending.ImageUnavailable, detail}.Mark(v)
	}
}
