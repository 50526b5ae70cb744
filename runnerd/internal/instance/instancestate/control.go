package instancestate

import (
	"skerry.internal/internal/base/netfallback"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
)

// Freeze suspends the processes and the health checks, for a pause or a snapshot. FreezeDone must follow.
type Freeze struct{}

func (Freeze) apply(t *transition) error {
	t.Run.Freezing = true
	t.Run.Freezes++
	t.do(FreezeSandbox)
	return t.CheckActive()
}

// FreezeDone ends a pause's or a snapshot's call, also after a failure.
type FreezeDone struct {
	// Thaw continues the processes, even if they are being stopped.
	Thaw bool
}

func (e FreezeDone) apply(t *transition) error {
	t.Run.Freezing = false
	if e.Thaw && t.Live() {
		t.do(ThawSandbox)
	}
	return nil
}

// Paused reports that the processes stay suspended.
type Paused struct{}

func (Paused) apply(t *transition) error {
	t.setActive(skerryv1.InstancePaused)
	return nil
}

// Thaw continues the processes.
type Thaw struct{}

func (Thaw) apply(t *transition) error {
	t.do(ThawSandbox)
	return t.CheckActive()
}

// Resumed ends a pause.
type Resumed struct{}

func (Resumed) apply(t *transition) error {
	t.setActive(skerryv1.InstanceRunning)
	return nil
}

// setActive also saves a state that does not change, because the caller may repeat a call whose save failed.
func (t *transition) setActive(state string) {
	if t.Is(skerryv1.InstanceRunning) || t.Is(skerryv1.InstancePaused) {
		t.Status.State = state
		t.do(Save)
	}
}

// KeyUsed has the idempotency key of a resume that has succeeded, or "".
type KeyUsed struct{ Key string }

func (e KeyUsed) apply(t *transition) error {
	if e.Key != "" {
		t.ResumeKey = e.Key
		t.do(Save)
	}
	return nil
}

// Grant replaces Record.LeaseToken.
type Grant struct{ Token string }

func (e Grant) apply(t *transition) error {
	if t.Status.Spec.LeaseNpu > 0 && t.LeaseToken != e.Token {
		t.LeaseToken = e.Token
		t.do(Save)
	}
	return nil
}

// Filter replaces the network filter. Both forms are nil for none.
type Filter struct {
	Rules *live.NetworkFilter
	Asked *skerryv1.NetworkFilter
}

func (e Filter) apply(t *transition) error {
	switch target := t.Status.Spec.Join; {
	case t.Is(skerryv1.InstanceStarting):
		return t.NotRunning()
	case target != "":
		return problem.Invalid("networkFilter", "change the filter of "+target, "the instance has the network of the instance that it joins")
	case t.Status.Spec.HostNetwork && e.Rules != nil:
		return problem.Invalid("networkFilter", "start an instance with a policy that has an allowlist", "the instance has the host's network, which cannot be filtered")
	case t.Launch.HostNetwork && e.Rules != nil:
		return problem.Invalid("networkFilter", "start an instance with the network none, or on another runner", "the instance has the host's network, which cannot be filtered: %s", netfallback.Cause)
	case t.Launch.Network == skerryv1.NetworkNone:
		return problem.Invalid("networkFilter", "start the instance with a network policy, and a filter without hosts", "the instance has no network to filter")
	}
	t.Launch.NetworkFilter, t.Status.Spec.NetworkFilter = e.Rules, e.Asked
	t.do(UpdateNetwork, Save)
	return nil
}
