package ending

import (
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Replaceable reports whether an instance has never run, for a reason of its runner. A repeated start with
// its idempotency key replaces it.
func Replaceable(in *skerryv1.Instance) bool {
	cause := in.GetEndCause()
	return in.GetState() == skerryv1.InstanceFailed && in.GetMainExecution() == "" && (cause == HostDisk || cause == RunnerError || cause == ImageDamaged)
}
