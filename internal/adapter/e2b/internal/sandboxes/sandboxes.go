// Package sandboxes serves the lifecycle of E2B's sandboxes, each of which is an instance.
package sandboxes

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/adapter/reverse"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// noDomain keeps the SDKs from making a preview URL at E2B's own domain.
	noDomain = "no-preview-domain.invalid"

	running, paused = "running", "paused"
)

// Service has the routes below /sandboxes.
type Service struct {
	// Host serves the host ports. It may be nil.
	Host *reverse.Client

	api     *client.Client
	cfg     protocol.Config
	tokens  *access.Tokens
	monitor *protocol.Monitor
	starts  instanceio.Queue
	refused refusals
}

// Mount adds the routes to the control plane, and the health check to a sandbox's port.
func Mount(keyed, envd *http.ServeMux, monitor *protocol.Monitor, cfg protocol.Config, tokens *access.Tokens) *Service {
	s := &Service{api: monitor.API, cfg: cfg, tokens: tokens, monitor: monitor}
	s.starts.API = skerryv1connect.NewStartQueueServiceClient(s.api.Connection())
	for pattern, handle := range map[string]protocol.Handler{
		"POST /sandboxes": s.create, "POST /v2/sandboxes": s.create, "GET /sandboxes": s.list, "GET /v2/sandboxes": s.list,
		"DELETE /sandboxes/{id}": s.watched(s.kill), "GET /sandboxes/{id}/metrics": s.watched(s.metrics),
	} {
		keyed.Handle(pattern, handle)
	}
	for pattern, handle := range map[string]func(http.ResponseWriter, *http.Request, *skerryv1.Instance) error{
		"GET /sandboxes/{id}": s.show, "POST /sandboxes/{id}/connect": s.connect, "POST /v2/sandboxes/{id}/connect": s.connect, "POST /sandboxes/{id}/resume": s.connect,
		"POST /sandboxes/{id}/timeout": s.setTimeout, "POST /sandboxes/{id}/pause": s.pause, "POST /sandboxes/{id}/fork": s.fork, "PUT /sandboxes/{id}/network": s.setNetwork,
	} {
		keyed.Handle(pattern, s.watched(func(w http.ResponseWriter, r *http.Request) error {
			res, err := s.get(r.Context(), &skerryv1.GetInstanceRequest{InstanceId: protocol.InstanceID(r.PathValue("id"))})
			if err != nil {
				return err
			}
			return handle(w, r, res.Instance)
		}))
	}
	envd.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		if err := s.health(w, r); err != nil { // is_running is false after a fault too
			protocol.Fail(w, protocol.FromProxy(protocol.SandboxOf(r.Context()).Instance, err))
		}
	})
	return s
}

// watched is for a route with a sandbox's id. Its error names the fault that has ended the sandbox, and keeps its status.
func (s *Service) watched(handle protocol.Handler) protocol.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		id := protocol.InstanceID(r.PathValue("id"))
		if err := checkID(id); err != nil {
			return err
		}
		ctx, done := s.monitor.Watch(r.Context(), id)
		defer done()
		err := handle(w, r.WithContext(ctx))
		if err == nil || r.Method == http.MethodDelete {
			return err
		}
		if status := protocol.Describe(err).Status; status == http.StatusNotFound || status == http.StatusConflict {
			if fault := s.monitor.Ended(ctx, id); fault != nil {
				return protocol.Errorf(status, "%v", fault)
			}
		}
		return err
	}
}

func notFound(instance string) error {
	return protocol.Errorf(http.StatusNotFound, "sandbox %.100q was not found; it was killed or reached its timeout", protocol.SandboxID(instance))
}

func checkID(instance string) error {
	if _, err := ids.Parse(ids.Instance, instance); err != nil {
		return notFound(instance)
	}
	return nil
}

// call makes an idempotent call, and waits for a daemon that is away.
func call[Q, R any](ctx context.Context, method func(context.Context, *connect.Request[Q]) (*connect.Response[R], error), req *Q) (*R, error) {
	res, err := instanceio.Call(ctx, method, req)
	if about, ok := any(res).(interface{ GetInstance() *skerryv1.Instance }); ok {
		protocol.Saw(ctx, about.GetInstance())
	}
	return res, err
}

// get takes an instance that has failed for one that is gone.
func (s *Service) get(ctx context.Context, req *skerryv1.GetInstanceRequest) (*skerryv1.GetInstanceResponse, error) {
	res, err := call(ctx, s.api.Instances.GetInstance, req)
	if protocol.Gone(err) || err == nil && state(res.Instance) == "" {
		return nil, notFound(req.InstanceId)
	}
	return res, err
}

// state is "" for an instance that cannot run again. A stopped one resumes with its files.
func state(in *skerryv1.Instance) string {
	switch in.State {
	case skerryv1.InstanceStarting, skerryv1.InstanceRunning:
		return running
	case skerryv1.InstancePaused, skerryv1.InstanceStopped:
		return paused
	}
	return ""
}

func (s *Service) health(w http.ResponseWriter, r *http.Request) error {
	res, err := s.get(r.Context(), &skerryv1.GetInstanceRequest{InstanceId: protocol.SandboxOf(r.Context()).Instance})
	switch {
	case err != nil && protocol.Describe(err).Status == http.StatusNotFound:
		return protocol.NotRunning("it was deleted")
	case err != nil:
		return err
	case state(res.Instance) != running:
		return protocol.NotRunning(cmp.Or(res.Instance.Detail, "it is paused"))
	}
	protocol.Respond(w, http.StatusNoContent, nil)
	return nil
}

type object = map[string]any

// describe returns the fields that all responses about a sandbox have.
func (s *Service) describe(in *skerryv1.Instance) object {
	memory, _ := units.ParseSize(in.Spec.Memory) // 0 stands for the runner's limit
	return object{"sandboxID": protocol.SandboxID(in.Id), "templateID": in.Spec.Labels[access.LabelTemplate], "clientID": in.Runner, "envdVersion": protocol.EnvdVersion,
		"domain": cmp.Or(s.cfg.Domain, noDomain), "cpuCount": int(math.Ceil(in.Spec.Cpus)), "memoryMB": memory >> 20}
}

// session lets the caller use the sandbox.
func (s *Service) session(ctx context.Context, in *skerryv1.Instance, pending string) object {
	out := s.describe(in)
	out["envdAccessToken"], out["trafficAccessToken"] = s.tokens.Issue(ctx, in, pending)
	return out
}

func ownLabel(key string) bool {
	return key == ending.LabelImage || key == ending.LabelRun || key == access.LabelKind || strings.HasPrefix(key, access.LabelKind+".")
}

func (s *Service) info(in *skerryv1.Instance) object {
	out, metadata := s.describe(in), map[string]string{}
	maps.Copy(metadata, in.Spec.Labels)
	maps.DeleteFunc(metadata, func(key, _ string) bool { return ownLabel(key) })
	disk, _ := units.ParseSize(in.Spec.Disk)
	maps.Copy(out, object{"state": state(in), "metadata": metadata, "diskSizeMB": disk >> 20, "pausedRetentionSeconds": nil, "expiresAt": nil,
		"startedAt": created(in), "endAt": cmp.Or(in.Stopped, in.Expires, in.Created).AsTime().Truncate(time.Millisecond)})
	if in.State == skerryv1.InstanceStopped && in.Expires != nil {
		out["expiresAt"] = in.Expires.AsTime().Truncate(time.Millisecond)
	}
	return out
}

// created has the precision of JavaScript's dates, so that a client can filter by it.
func created(in *skerryv1.Instance) time.Time { return in.Created.AsTime().Truncate(time.Millisecond) }

func (s *Service) show(w http.ResponseWriter, _ *http.Request, in *skerryv1.Instance) error {
	out, labels, onTimeout := s.info(in), in.Spec.Labels, "kill"
	if labels[access.LabelAutoPause] != "" {
		onTimeout = "pause"
	}
	out["lifecycle"], out["network"] = object{"onTimeout": onTimeout, "autoResume": labels[access.LabelAutoResume] != ""}, describeNetwork(in)
	volumes := []volumeMount{}
	for _, name := range in.Spec.Volumes {
		volumes = append(volumes, volumeMount{name, "/data/" + name})
	}
	out["volumeMounts"] = volumes
	if state(in) == paused {
		out["pauseMode"] = map[string]string{skerryv1.InstancePaused: "full", skerryv1.InstanceStopped: "filesystem"}[in.State]
	}
	protocol.Respond(w, http.StatusOK, out)
	return nil
}
