package sandboxes

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// readySeconds limits a template's ready command, as E2B does.
const readySeconds = 600

// key returns the API's idempotency key for a request, and whether it is new.
func key(r *http.Request) (text string, fresh bool) {
	if given := r.Header.Get("Idempotency-Key"); given != "" {
		return fmt.Sprintf("e2b.%x", sha256.Sum256([]byte(given)))[:48], false
	}
	return "e2b." + rand.Text(), true
}

// start outlives its caller, so that boot can delete the instance of one who has left.
func (s *Service) start(r *http.Request, req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
	ctx := context.WithoutCancel(r.Context())
	req.IdempotencyKey, req.FirstUse = key(r)
	req.WaitMs = new(uint32(1000))
	res, err := protocol.Retry(r.Context(), func(bool) (*connect.Response[skerryv1.StartInstanceResponse], error) {
		res, err := s.api.Instances.StartInstance(ctx, connect.NewRequest(req))
		req.FirstUse = req.FirstUse && problem.Of(err).GetReason() == problem.WaitingForPilot // no runner has seen it
		return res, err
	})
	if err != nil {
		return nil, err
	}
	return res.Msg.Instance, s.discardIf(ctx, res.Msg.Instance, checkReach(res.Msg.Instance, req.Spec.NetworkFilter))
}

// discardIf deletes an instance if err is set, and returns err.
func (s *Service) discardIf(ctx context.Context, in *skerryv1.Instance, err error) error {
	if err != nil {
		_, _ = call(context.WithoutCancel(ctx), s.api.Instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id}) // its timeout also does
	}
	return err
}

// boot waits until a new instance runs its template's start command, or deletes it.
func (s *Service) boot(ctx context.Context, starting *skerryv1.Instance, t protocol.Template) (*skerryv1.Instance, error) {
	in, err := instanceio.Await(ctx, s.api.Instances, starting, func(string) {})
	if failed, ok := errors.AsType[*instanceio.NotStartedError](err); ok {
		err = protocol.Errorf(http.StatusBadRequest, "the sandbox of template %.200q did not start: %s", t.ID, failed.Instance.Detail)
	}
	if err == nil {
		err = s.runStart(ctx, in, t)
	}
	return in, s.discardIf(ctx, starting, cmp.Or(ctx.Err(), err))
}

// runStart stands in for the processes that E2B restores from a template's memory.
func (s *Service) runStart(ctx context.Context, in *skerryv1.Instance, t protocol.Template) error {
	run := func(what, script, command string, timeout uint32) error {
		key := fmt.Sprintf("e2b.%s.%s.%d", what, in.Id, in.Started.AsTime().UnixMilli())
		res, err := call(ctx, s.api.Executions.RunCommand, &skerryv1.RunCommandRequest{Program: "/bin/bash", Args: []string{"-l", "-c", script, "bash", command},
			Options: &skerryv1.RunOptions{Instance: in.Id, Cwd: protocol.Sandbox{Home: t.Workdir == ""}.Cwd(""), TimeoutS: timeout, IdempotencyKey: key}})
		e := res.GetExecution()
		for err == nil && !skerryv1.Terminal(e.State) {
			var later *skerryv1.GetExecutionResponse
			later, err = call(ctx, s.api.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id, WaitMs: new(uint32(10_000))})
			e = later.GetExecution()
		}
		if err == nil && e.State != skerryv1.StateCompleted {
			return protocol.Errorf(http.StatusBadRequest, "the %s command of template %.200q failed (%s %s); see: skerry exec logs %s", what, t.ID, e.Verdict.GetKind(), e.Verdict.GetDetail(), e.Id)
		}
		return err
	}
	if t.Start != "" { // detached, so that it holds no slot
		if err := run("start", `bash -c "$1" >"/tmp/e2b-start.$UID.log" 2>&1 </dev/null &`, t.Start, math.MaxUint32); err != nil {
			return err
		}
	}
	if t.Ready != "" {
		return run("ready", `until bash -c "$1"; do sleep 0.2; done`, t.Ready, readySeconds)
	}
	return nil
}

// fields has E2B's names of the API's fields.
var fields = strings.NewReplacer("spec.labels", "metadata", "spec.env:", "envVars:", "spec.env.", "envVars.", "spec.timeoutS", "timeout", "timeoutS", "timeout", "spec.image", "templateID",
	"spec.cpus", "cpuCount", "spec.memory", "memoryMB", "spec.volumes", "volumeMounts", "spec.networkFilter.hosts", "network.allowOut", "networkFilter.hosts", "network.allowOut",
	"spec.network", "metadata.skerry.network", "spec.environmentId", "metadata.skerry.environment", "idempotencyKey", "Idempotency-Key")

// explain words an error of the API for E2B's callers.
func explain(err error) error {
	e, p := *protocol.Describe(err), problem.Of(err)
	e.Message = fields.Replace(e.Message)
	switch {
	case p.GetField() == "spec.image" && p.GetReason() != problem.InvalidArgument:
		e.Status, e.Message = http.StatusNotFound, "the template was not found, and is not a usable image: "+e.Message
	case e.Status == http.StatusTooManyRequests && p.GetRetryable() || strings.Contains(p.GetLimit(), "instances") || p.GetReason() == problem.WaitingForPilot:
		// Harbor waits for a free place when it reads this.
		e.Status, e.Message = http.StatusTooManyRequests, "you have reached the maximum number of concurrent sandboxes: "+e.Message
	case protocol.Gone(err):
		e.Status = http.StatusNotFound
	}
	return &e
}
