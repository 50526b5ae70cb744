package instanceio

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Fault is the error for a result that belongs to the cluster and not to the task.
type Fault struct{ Cause, Detail string }

// Error implements error.
func (f *Fault) Error() string {
	return "fault of the cluster (" + f.Cause + "): " + cmp.Or(f.Detail, "the runner gave no detail") + "; run the task again"
}

// FaultOfVerdict returns nil unless the cluster owns the verdict.
func FaultOfVerdict(v *skerryv1.Verdict) *Fault {
	if owner, cause := ending.OfVerdict(v); owner == ending.Cluster {
		return &Fault{cause, v.Detail}
	}
	return nil
}

// FaultOfRun returns the fault that has ended or hit an instance's latest run, or nil.
func FaultOfRun(in *skerryv1.Instance) *Fault {
	if in.GetEndOwner() == ending.Cluster {
		return &Fault{in.EndCause, in.Detail}
	}
	return faultBefore(in, nil)
}

// faultBefore returns the fault that hit the latest run before a time, which may be nil.
func faultBefore(in *skerryv1.Instance, end *timestamppb.Timestamp) *Fault {
	f := in.GetFault()
	if f == nil || f.Time.AsTime().Before(in.Started.AsTime()) || end != nil && f.Time.AsTime().After(end.AsTime()) {
		return nil
	}
	return &Fault{f.Cause, f.Detail}
}

// CheckCommand returns a *Fault if the cluster has ended a command, or has hit its instance before it ended.
// A test fails by itself if the server that it needs was killed earlier.
func CheckCommand(ctx context.Context, api skerryv1connect.InstanceServiceClient, instance string, e *skerryv1.Execution) error {
	if f := FaultOfVerdict(e.GetVerdict()); f != nil {
		return f
	}
	res, err := Call(ctx, api.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: instance})
	if IsOutage(err) {
		return err
	}
	if f := faultBefore(res.GetInstance(), e.GetTimes().GetEnded()); f != nil {
		return f
	}
	return nil
}

// FindFault asks why an instance is stopped or gone. It returns nil unless the cluster is known to have ended it.
// runner is where it was last seen, or "".
func FindFault(ctx context.Context, api *client.Client, instance, runner string) *Fault {
	res, err := Call(ctx, api.Instances.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: instance})
	if connect.CodeOf(err) != connect.CodeNotFound {
		return FaultOfRun(res.GetInstance())
	}
	history, _ := Call(ctx, api.History.ListInstanceHistory, &skerryv1.ListInstanceHistoryRequest{InstanceId: instance}) // an older coordinator has none
	for _, r := range history.GetRecords() {
		if r.Fault != nil {
			return &Fault{r.Fault.Cause, r.Fault.Detail}
		}
	}
	if runner == "" {
		return nil
	}
	list, err := Call(ctx, api.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err == nil && !slices.ContainsFunc(list.Runners, func(r *skerryv1.Runner) bool { return r.Name == runner }) {
		return &Fault{ending.RunnerLost, "runner " + runner + " has left the cluster, and its instances are lost"}
	}
	return nil
}
