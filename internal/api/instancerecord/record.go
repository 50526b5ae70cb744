// Package instancerecord has what the daemons and clients share about an instance's record.
package instancerecord

import (
	"math"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Values of InstanceHealth.State.
const (
	HealthStarting = "starting"
	Healthy        = "healthy"
	Unhealthy      = "unhealthy"
)

// AwaitsHealth reports whether an instance runs and its checks have not decided yet.
func AwaitsHealth(in *skerryv1.Instance) bool {
	return in.GetState() == skerryv1.InstanceRunning && in.GetHealth().GetState() == HealthStarting
}

// Milliseconds converts a duration for a HealthCheck, where 0 selects the default.
func Milliseconds(d time.Duration) uint32 {
	if d <= 0 {
		return 0
	}
	return uint32(min(max(d.Milliseconds(), 1), math.MaxUint32))
}

// Redact removes what may hold the owner's secrets. The record must have a spec.
func Redact(in *skerryv1.Instance) {
	in.Spec.Env = nil
	if main := in.Spec.Main; main != nil {
		main.Entrypoint, main.Cmd = nil, nil
	}
	if check := in.Spec.HealthCheck; check != nil {
		check.Test = nil
	}
	if in.Health != nil {
		in.Health.Output = ""
	}
}
