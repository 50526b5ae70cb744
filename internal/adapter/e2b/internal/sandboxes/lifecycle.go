package sandboxes

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func done(w http.ResponseWriter, err error) error {
	if err != nil {
		return explain(err)
	}
	protocol.Respond(w, http.StatusNoContent, nil)
	return nil
}

func (s *Service) kill(w http.ResponseWriter, r *http.Request) error {
	id := protocol.InstanceID(r.PathValue("id"))
	_, err := instanceio.Retry(r.Context(), func(first bool) (any, error) {
		_, err := s.api.Instances.DeleteInstance(r.Context(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id}))
		if !first && protocol.Gone(err) { // the earlier attempt did it
			err = nil
		}
		return nil, err
	})
	if err == nil {
		s.monitor.Forget(id)
	}
	return done(w, err)
}

func (s *Service) setTimeout(w http.ResponseWriter, r *http.Request, in *skerryv1.Instance) error {
	var req struct {
		Timeout *uint32 `json:"timeout"`
	}
	switch err := protocol.Decode(r, &req); {
	case err != nil:
		return err
	case req.Timeout == nil:
		return badParameter("timeout", "send the seconds from now")
	case state(in) == paused:
		return protocol.Errorf(http.StatusConflict, "the sandbox is paused; connect to it with the new timeout")
	}
	res, err := call(r.Context(), s.api.Instances.UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: in.Id, TimeoutS: seconds(req.Timeout)})
	if end := res.GetInstance().GetPilotEnds(); end != nil { // the response has no field for a shorter time
		return protocol.Errorf(http.StatusBadRequest, "timeout: the sandbox now runs until its pilot ends at %s, and cannot run longer; use a shorter timeout, or create a sandbox with this one",
			end.AsTime().Format(time.RFC3339))
	}
	return done(w, err)
}

func (s *Service) pause(w http.ResponseWriter, r *http.Request, in *skerryv1.Instance) (err error) {
	var req struct {
		Memory *bool `json:"memory"`
		// A sandbox has no guest agent that could be unhealthy.
		RequireHealthyGuest bool `json:"requireHealthyGuest"`
	}
	switch err = protocol.Decode(r, &req); {
	case err != nil:
	case state(in) == paused:
		err = protocol.Errorf(http.StatusConflict, "the sandbox is already paused")
	case isFalse(req.Memory):
		err = s.stop(r.Context(), in)
	default:
		_, err = call(r.Context(), s.api.Instances.PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: in.Id, Hold: true})
	}
	return done(w, err)
}

func (s *Service) stop(ctx context.Context, in *skerryv1.Instance) error {
	_, err := call(ctx, s.api.Instances.StopInstance, &skerryv1.StopInstanceRequest{InstanceId: in.Id, Reason: "it was paused without its memory"})
	in.State = skerryv1.InstanceStopped
	return err
}

func (s *Service) connect(w http.ResponseWriter, r *http.Request, in *skerryv1.Instance) (err error) {
	var req struct {
		Timeout  *uint32 `json:"timeout"`
		Memory   *bool   `json:"memory"`
		CPUCount uint32  `json:"cpuCount"`
		MemoryMB uint32  `json:"memoryMB"`
	}
	ctx, status := r.Context(), http.StatusCreated
	switch err = protocol.Decode(r, &req); {
	case err != nil:
	case req.CPUCount != 0 || req.MemoryMB != 0:
		err = protocol.Unsupported("a new cpuCount or memoryMB for a sandbox", "take a snapshot, and create a sandbox from it")
	case state(in) == running:
		if in, err = instanceio.Await(ctx, s.api.Instances, in, func(string) {}); err == nil {
			_, err = call(ctx, s.api.Instances.UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: in.Id, TimeoutS: seconds(req.Timeout), OnlyExtend: true})
		}
		status = http.StatusOK
	case isFalse(req.Memory):
		err = s.stop(ctx, in)
	}
	var pending string
	if err == nil && status == http.StatusCreated {
		pending, err = s.resume(ctx, in, seconds(req.Timeout))
	}
	if err != nil {
		return explain(err)
	}
	protocol.Respond(w, status, s.session(ctx, in, pending))
	return nil
}

// resume also runs the template's start command, if the processes were lost.
func (s *Service) resume(ctx context.Context, in *skerryv1.Instance, timeout uint32) (pending string, _ error) {
	deadline := s.readyDeadline(in.Spec.Labels)
	var resumed *skerryv1.Instance
	fault, err := s.queue(ctx, in.Spec.Labels, func(bool) error {
		res, err := s.api.Instances.ResumeInstance(context.WithoutCancel(ctx), connect.NewRequest(&skerryv1.ResumeInstanceRequest{InstanceId: in.Id, TimeoutS: timeout}))
		if err == nil {
			resumed = res.Msg.Instance
		}
		return err
	})
	if fault != nil {
		s.monitor.Faults.Report(ctx, in.Id, fault)
	}
	protocol.Saw(ctx, resumed)
	if err != nil || in.State != skerryv1.InstanceStopped {
		return "", err
	}
	started, err := instanceio.Await(ctx, s.api.Instances, resumed, func(string) {})
	if err != nil {
		return "", err
	}
	t, err := s.template(ctx, cmp.Or(in.Spec.Labels[access.LabelTemplate], baseTemplate))
	if err != nil {
		return "", err
	}
	s.serveHostPorts(started)
	return s.runStart(ctx, started, t, deadline)
}

// Wake resumes a sandbox that was paused with its memory.
func (s *Service) Wake(ctx context.Context, instance string) error {
	res, err := call(ctx, s.api.Instances.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: instance})
	if err != nil || res.Instance.State != skerryv1.InstancePaused {
		return err
	}
	_, err = s.resume(ctx, res.Instance, max(res.Instance.Spec.TimeoutS, defaultTimeout))
	return err
}

func (s *Service) fork(w http.ResponseWriter, r *http.Request, in *skerryv1.Instance) error {
	var req struct {
		Timeout *uint32 `json:"timeout"`
		Count   uint32  `json:"count"`
	}
	if err := protocol.Decode(r, &req); err != nil {
		return err
	}
	ctx, deadline := r.Context(), s.readyDeadline(in.Spec.Labels)
	t, err := s.template(ctx, cmp.Or(in.Spec.Labels[access.LabelTemplate], baseTemplate))
	if err != nil {
		return err
	}
	key, fresh := key(r)
	res, err := instanceio.Retry(ctx, func(first bool) (*connect.Response[skerryv1.ForkInstanceResponse], error) {
		return s.api.Instances.ForkInstance(context.WithoutCancel(ctx), connect.NewRequest(&skerryv1.ForkInstanceRequest{InstanceId: in.Id, Count: req.Count, TimeoutS: seconds(req.Timeout),
			Labels: instanceio.FitLabels(map[string]string{access.LabelOwner: s.tokens.Owner(ctx)}, instanceio.RunLabels(s.cfg.Run)), IdempotencyKey: key, FirstUse: fresh && first}))
	})
	if err != nil {
		return explain(err)
	}
	out := make([]object, len(res.Msg.Instances))
	var boots sync.WaitGroup
	for i, fork := range res.Msg.Instances {
		boots.Go(func() {
			if session, err := s.boot(ctx, fork, t, deadline, false); err != nil {
				out[i] = object{"error": protocol.Describe(err)}
			} else {
				out[i] = object{"sandbox": session}
			}
		})
	}
	boots.Wait()
	protocol.Respond(w, http.StatusCreated, out)
	return nil
}
