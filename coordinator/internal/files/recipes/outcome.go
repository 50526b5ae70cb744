package recipes

import (
	"cmp"
	"fmt"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/outcome"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// judge gives the outcome of an execution that has ended. digest is that of the file it left, or "".
// A run that was cut off or ended otherwise than the original is never "same", even if the bytes are.
func judge(want *raftlogv1.Rerun, e *skerryv1.Execution, digest string) (result, detail string) {
	if result, detail = judgeEnding(want.GetExitCode(), e); result != "" {
		return result, detail
	}
	return judgeResult(want, digest)
}

// judgeEnding returns no result if the command ended well, or with the original's exit code.
func judgeEnding(original int32, e *skerryv1.Execution) (result, detail string) {
	v := e.GetVerdict()
	how := outcome.Verdict(v, "exit", cmp.Or(v.GetKind(), e.GetState()), v.GetDetail())
	switch {
	case v.GetOwner() == ending.Cluster:
		return skerryv1.RerunInconclusive, fmt.Sprintf("a fault of the cluster ended the command (%s), which says nothing about the recipe", v.GetCause())
	case v == nil, e.GetState() == skerryv1.StateUnknown, e.GetState() == skerryv1.StateCancelled, v.GetKind() == skerryv1.VerdictStartFailed:
		return skerryv1.RerunInconclusive, "the command did not run to its end: " + how
	case v.ExitCode == nil:
		return skerryv1.RerunFailed, "the command was stopped: " + how
	case v.GetExitCode() != 0 && v.GetExitCode() != original:
		return skerryv1.RerunFailed, fmt.Sprintf("the command exited with %d, unlike the original", v.GetExitCode())
	}
	return "", ""
}

func judgeResult(want *raftlogv1.Rerun, digest string) (result, detail string) {
	switch {
	case digest == "":
		return skerryv1.RerunMissing, "the command did not write the file"
	case digest != want.GetDigest():
		return skerryv1.RerunDifferent, "the bytes differ"
	}
	return skerryv1.RerunSame, "the bytes are the same"
}
