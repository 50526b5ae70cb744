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

// MarkReads gives a verdict to the cluster if a read of the image has failed. A long wait only annotates it.
func MarkReads(reads ondemand.Report, v *skerryv1.Verdict) {
	if detail := reads.Fault(); detail != "" && !hasFault(v) {
		Fault{ending.ImageUnavailable, detail}.Mark(v)
	}
	ending.Suspect(v, ending.Suspicion{Cause: ending.ImageWait, Detail: reads.LongWait()})
}

func hasFault(v *skerryv1.Verdict) bool {
	owner, _ := ending.OfVerdict(v)
	return owner == ending.Cluster
}
