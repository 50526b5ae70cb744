package live

import (
	"context"
	"slices"
	"strings"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// Leases finds out what happened to leased chips. devices.Devices implements it.
type Leases interface {
	Examine(ctx context.Context, holder string, how npu.Outcome) (chips []*skerryv1.DeviceUse, cause, detail string, err error)
}

// ExamineChips adds what happened to a command's chips to its record and its exit, which a rank reports to its
// gang. Call it before they are released. It returns false if the daemon stops first.
func (r Runtime) ExamineChips(x *Execution, exit supervisor.Exit) (_ supervisor.Exit, _ ending.Suspicion, ok bool) {
	holder, how := x.ID, leaseOutcome(exit)
	if x.Launch.Devices == nil { // its instance may hold some
		holder, how = x.Plan.RunsIn, continuing(how)
	}
	if r.Leases == nil || holder == "" || exit.Kind == supervisor.KindStartFailed {
		return exit, ending.Suspicion{}, true
	}
	chips, cause, detail, err := r.Leases.Examine(r.Open, holder, how)
	if len(chips) > 0 {
		x.Update(func(record *skerryv1.Execution) { record.Devices = chips })
	}
	if !ending.IsFault(cause) {
		return exit, ending.Suspicion{Cause: cause, Detail: detail}, err == nil
	}
	if !ending.IsFault(string(exit.Cause)) && reasons[exit.Cause] == "" {
		exit.Cause, exit.Detail = exitcause.Cause(cause), strings.TrimPrefix(exit.Detail+"; "+detail, "; ")
	}
	return exit, ending.Suspicion{}, err == nil
}

// continuing returns the outcome of a command whose lease outlasts it.
func continuing(how npu.Outcome) npu.Outcome {
	if how == npu.Failed {
		return npu.ContinuesAfterFailure
	}
	return npu.Continues
}

func leaseOutcome(exit supervisor.Exit) npu.Outcome {
	switch {
	case exit.Kind == supervisor.KindCancelled, exit.Kind == supervisor.KindLost, ending.IsFault(string(exit.Cause)):
		return npu.Stopped
	case exit.Kind == supervisor.KindExited && exit.Code != nil && *exit.Code == 0:
		return npu.Succeeded
	}
	return npu.Failed
}

// HintAtChips starts a final record's hint with what its detail does not say about its chips.
func HintAtChips(r *skerryv1.Execution) {
	v := r.Verdict
	notices := slices.DeleteFunc(outcome.DeviceNotices(r), func(text string) bool { return strings.Contains(v.Detail, text) })
	if len(notices) > 0 {
		v.Hint = strings.TrimSuffix(strings.Join(notices, ". ")+". "+v.Hint, ". ")
	}
}
