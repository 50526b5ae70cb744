package instanceio

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// MainRan reports whether a stopped instance's main process was started and has ended.
// Its start has then succeeded, however soon that end came.
func MainRan(ctx context.Context, api skerryv1connect.ExecutionServiceClient, in *skerryv1.Instance) bool {
	if in.GetState() != skerryv1.InstanceStopped || in.ExitCode == nil {
		return false
	}
	res, err := api.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: in.MainExecution}))
	return err == nil && res.Msg.Execution.GetVerdict().GetKind() != skerryv1.VerdictStartFailed
}

// ExitText returns the main process's exit code, or "" if there is none.
func ExitText(in *skerryv1.Instance) string {
	switch {
	case in == nil || in.ExitCode == nil:
		return ""
	case in.OomKilled:
		return fmt.Sprintf("%d (out of memory)", *in.ExitCode)
	}
	return fmt.Sprint(*in.ExitCode)
}

// Health returns a running instance's health, or "". That of any other is out of date.
func Health(in *skerryv1.Instance) string {
	if in.GetState() != skerryv1.InstanceRunning {
		return ""
	}
	return in.Health.GetState()
}
