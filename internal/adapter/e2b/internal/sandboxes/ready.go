package sandboxes

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// readyWait is how long one request waits for a ready command. The SDKs give up after 60 s.
	readyWait = 50 * time.Second
	// labelReadyWait replaces it for the requests that start a sandbox, in seconds.
	labelReadyWait = "skerry.ready_wait"
)

// readyDeadline returns when a request that has just arrived stops waiting for a sandbox with these labels.
func (s *Service) readyDeadline(labels map[string]string) time.Time {
	if n, err := strconv.ParseUint(labels[labelReadyWait], 10, 16); err == nil {
		return time.Now().Add(time.Duration(n) * time.Second)
	}
	return time.Now().Add(cmp.Or(time.Duration(s.cfg.ReadyWait)*time.Second, readyWait))
}

// awaitExecution returns an execution when it has ended, or at the deadline.
func (s *Service) awaitExecution(ctx context.Context, id string, deadline time.Time) (*skerryv1.Execution, error) {
	for {
		wait := uint32(min(max(time.Until(deadline).Milliseconds(), 0), 10_000))
		res, err := call(ctx, s.api.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: &wait})
		if err != nil || wait == 0 || skerryv1.Terminal(res.Execution.State) {
			return res.GetExecution(), err
		}
	}
}

// AwaitReady holds a request to a sandbox that was returned before its ready command succeeded.
func (s *Service) AwaitReady(ctx context.Context, execution string, header http.Header) error {
	wait := readyWait
	if ms, err := strconv.ParseUint(header.Get("Connect-Timeout-Ms"), 10, 32); err == nil && ms > 0 {
		wait = min(wait, time.Duration(ms)*time.Millisecond*5/6)
	}
	e, err := s.awaitExecution(ctx, execution, time.Now().Add(wait))
	switch {
	case connect.CodeOf(err) == connect.CodeNotFound: // the sandbox has outlived the record
		return nil
	case err != nil:
		return err
	case !skerryv1.Terminal(e.State):
		return protocol.Errorf(http.StatusGatewayTimeout, "the template's ready command, which runs at each start, has not succeeded yet (execution %s); "+
			"repeat the request, or create the sandbox with the metadata %s=%d and a request timeout above that", e.Id, labelReadyWait, readySeconds)
	case e.State == skerryv1.StateCompleted, protocol.SandboxEnded(e.Verdict): // it is not running, or has been started again
		return nil
	}
	return notReady("the sandbox's template", e)
}

// notReady describes the failure of the start and ready commands.
func notReady(template string, e *skerryv1.Execution) error {
	cause := cmp.Or(protocol.LimitReached(e.Verdict), strings.TrimSpace(e.Stdout.GetText()), e.Verdict.GetDetail(), e.Verdict.GetKind())
	if e.Verdict.GetKind() == skerryv1.VerdictTimedOut {
		cause = "the ready command did not succeed within " + strconv.Itoa(int(e.Command.GetTimeoutS())) + " s"
	}
	return protocol.Errorf(http.StatusBadRequest, "%s did not become ready: %.2000s (execution %s); correct the template", template, cause, e.Id)
}
