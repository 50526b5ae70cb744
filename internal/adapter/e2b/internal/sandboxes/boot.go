package sandboxes

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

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
	if req.IdempotencyKey == "" {
		req.IdempotencyKey, req.FirstUse = key(r)
	}
	ownKey := req.FirstUse
	if earlier := s.refused.take(ctx, req, ownKey); earlier != "" {
		req.IdempotencyKey, req.FirstUse = earlier, false
	}
	var in *skerryv1.Instance
	fault, err := s.queue(r.Context(), req.Spec.Labels, func(waited bool) (err error) {
		in, err = instanceio.Attempt(ctx, s.api.Instances, req, waited)
		req.FirstUse = req.FirstUse && instanceio.StartedNothing(err)
		return err
	})
	switch {
	case fault == nil:
	case in != nil:
		s.monitor.Faults.Report(ctx, in.Id, fault)
	default:
		s.monitor.Faults.ReportStart(ctx, req.IdempotencyKey, req.Spec.Labels, fault)
		if ownKey && r.Context().Err() == nil { // a client that has left may not try again
			s.refused.add(ctx, req)
		} else if ownKey && !req.FirstUse {
			s.dropDoubtful(ctx, req.IdempotencyKey)
		}
	}
	// Another runner's pull fails the call itself. The client gets the same fault as after the runner's own.
	if err != nil && fault != nil && fault.Cause == ending.ImageUnavailable {
		return nil, fault
	}
	if err != nil {
		return nil, err
	}
	return in, s.discardIf(ctx, in, checkReach(in, req.Spec.NetworkFilter))
}

// discardIf deletes an instance if err is set, and returns err.
func (s *Service) discardIf(ctx context.Context, in *skerryv1.Instance, err error) error {
	if err != nil {
		_, _ = call(context.WithoutCancel(ctx), s.api.Instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id}) // its timeout also does
	}
	return err
}

// errReplace asks for a repetition of a start, which replaces its failed instance.
var errReplace = errors.New("the runner could not start the sandbox")

// boot waits until a new instance runs its template's start command and returns its session, or deletes it.
func (s *Service) boot(ctx context.Context, starting *skerryv1.Instance, t protocol.Template, deadline time.Time, mayReplace bool) (object, error) {
	ctx, done := s.monitor.Watch(ctx, starting.Id)
	defer done()
	began := time.Now()
	in, err := instanceio.Await(ctx, s.api.Instances, starting, func(string) {})
	if ctx.Err() != nil && time.Since(began) > slowStart {
		s.monitor.Faults.Report(ctx, starting.Id, &instanceio.Fault{Cause: ending.NoCapacity, Detail: "the client left while the sandbox was starting"})
	}
	if mayReplace && ending.Replaceable(in) {
		return nil, errReplace
	}
	protocol.Saw(ctx, in)
	if failed, ok := errors.AsType[*instanceio.NotStartedError](err); ok {
		err = protocol.Errorf(http.StatusBadRequest, "the sandbox of template %.200q did not start: %s", t.ID, failed.Instance.Detail)
	}
	if err == nil {
		s.serveHostPorts(in)
		err = s.writeIdentity(ctx, in, t)
	}
	var pending string
	if err == nil {
		pending, err = s.runStart(ctx, in, t, deadline)
	}
	if fault := instanceio.FaultOfRun(in); fault != nil {
		err = fault
	}
	err = protocol.Blame(protocol.WithSandbox(ctx, protocol.Sandbox{Instance: starting.Id}), err)
	if err := s.discardIf(ctx, starting, cmp.Or(ctx.Err(), err)); err != nil {
		return nil, err
	}
	return s.session(ctx, in, pending), nil
}

// serveHostPorts leaves out a sandbox that the command only connects to.
func (s *Service) serveHostPorts(in *skerryv1.Instance) {
	if in.GetSpec().GetLabels()[ending.LabelRun] == s.cfg.Run {
		s.Host.Follow(in.Id, true)
	}
}

// fields has E2B's names of the API's fields.
var fields = strings.NewReplacer("spec.labels", "metadata", "spec.env:", "envVars:", "spec.env.", "envVars.", "spec.timeoutS", "timeout", "timeoutS", "timeout", "spec.image: ", "",
	"spec.cpus", "cpuCount", "spec.memory", "memoryMB", "spec.volumes", "volumeMounts", "spec.networkFilter.hosts", "network.allowOut", "networkFilter.hosts", "network.allowOut",
	"spec.network", "the listener's network, or metadata.skerry.network", "spec.environmentId", "the template's environment, or metadata.skerry.environment",
	"idempotencyKey", "Idempotency-Key", "npu: no ", "metadata."+access.LabelNPU+": no ", "runnerSelector", "metadata.skerry.selector")

// atCapacity makes Harbor wait for a free place.
const atCapacity = "you have reached the maximum number of concurrent sandboxes: "

// explain words an error of the API for E2B's callers.
func explain(err error) error {
	e, p := *protocol.Describe(err), problem.Of(err)
	e.Message = fields.Replace(e.Message)
	switch {
	case p.GetField() == "runner" && p.GetReason() == problem.NotFound:
		e.Status, e.Message = http.StatusBadRequest, "the listener's runner, or metadata.skerry."+e.Message
	case e.Status == http.StatusTooManyRequests && p.GetRetryable() || strings.Contains(p.GetLimit(), "instances") || p.GetReason() == problem.WaitingForPilot:
		e.Status, e.Message = http.StatusTooManyRequests, atCapacity+e.Message
	case p.GetReason() == problem.NoRunner && !p.GetRetryable() && e.Status == http.StatusServiceUnavailable:
		e.Status = http.StatusBadRequest // no pool can ever serve it
	case protocol.Gone(err):
		e.Status = http.StatusNotFound
	}
	return &e
}

// explainStart adds what the caller of a creation must know about an image that cannot be used.
func explainStart(err error, t protocol.Template, name string) error {
	switch p := problem.Of(err); {
	case p.GetField() != "spec.image", p.GetRetryable():
		return explain(err)
	case t.Image != name:
		return protocol.Errorf(http.StatusBadRequest, "the image of template %.200q is not usable, and one that was loaded from an archive belongs to one agent: %v", name, explain(err))
	}
	return protocol.Errorf(http.StatusNotFound, "template %.200q was not found; check its name and tag, and that its build succeeded. As the name of an image: %v", name, explain(err))
}
