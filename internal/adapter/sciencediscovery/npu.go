package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const jobTable table[job] = "jobs"

// accelerators serves the routes below /npu.
type accelerators struct {
	agents       *agents
	environments *environments
	db           *bolt.DB
}

type jobRequest struct {
	JobID, SessionID, WorkloadID, WorkspaceRoot, RunnerWorkspaceKey, EnvironmentRevisionID string
	Inputs                                                                                 object
}

type job struct {
	Request jobRequest
	Slot    int
	ID      string // in the cluster
	Final   object // its description, once it has ended
}

func (s *accelerators) register(m router) {
	m.route("GET /npu/devices", http.StatusOK, func(r *http.Request) (any, error) { return s.inventory(r.Context()), nil })
	m.route("GET /npu/workloads", http.StatusOK, func(r *http.Request) (any, error) { return s.workloads(r.Context()) })
	m.signed("POST /npu/jobs", http.StatusCreated, withBody(s.submit))
	m.signed("POST /npu/jobs/{id}/cancel", http.StatusOK, withBody(s.cancel))
	m.route("GET /npu/jobs", http.StatusOK, func(r *http.Request) (any, error) {
		return s.jobs(r.Context(), func(j job) bool { return j.Request.SessionID == r.URL.Query().Get("session_id") })
	})
	m.route("GET /npu/jobs/{id}", http.StatusOK, s.reading(func(j object) (any, error) { return j, nil }))
	m.route("GET /npu/jobs/{id}/logs", http.StatusOK, s.reading(func(j object) (any, error) { return j["logs"], nil }))
	m.route("GET /npu/jobs/{id}/result", http.StatusOK, s.reading(func(j object) (any, error) {
		if j["state"] == skerryv1.StateQueued || j["state"] == skerryv1.StateRunning {
			return nil, statusError{http.StatusConflict, errors.New("the NPU job has not finished")}
		}
		return object{"job": j}, nil
	}))
}

func (s *accelerators) inventory(ctx context.Context) object {
	res, err := call(ctx, s.agents.root.NPU.ListDevices, &skerryv1.ListDevicesRequest{})
	devices := []object{}
	for i, d := range res.GetDevices() {
		device := present(object{"hostIndex": i, "chipName": d.Model, "health": strings.ToUpper(d.Health), "sandboxUsable": d.Fault == "" && !d.Drained, "sandboxUnusableReason": d.Fault,
			"cardId": d.Card, "chipId": d.Chip, "busId": d.Bus, "aiCorePercent": d.Utilization, "hbmTotalMb": d.MemoryBytes >> 20, "powerWatts": d.PowerWatts, "temperatureCelsius": d.TemperatureCelsius})
		if d.MemoryUsedBytes != nil {
			device["hbmUsedMb"] = *d.MemoryUsedBytes >> 20
		}
		devices = append(devices, device)
	}
	out := object{"capturedAt": isoTime(time.Now()), "supported": len(devices) > 0, "devices": devices}
	if err != nil {
		out["error"] = describe(err)
	}
	return out
}

func (s *accelerators) workloads(ctx context.Context) ([]object, error) {
	res, err := call(ctx, s.agents.root.NPU.ListWorkloads, &skerryv1.ListWorkloadsRequest{})
	out := []object{}
	for _, w := range res.GetWorkloads() {
		inputs := []string{}
		if w.ConfigRequired {
			inputs = append(inputs, "configPath")
		}
		out = append(out, object{"id": w.Id, "label": w.Label, "description": w.Description, "phase": "project", "requiredInputs": inputs, "requiresEnvironmentRevision": w.EnvironmentRequired})
	}
	return out, err
}

// workspaceFor defaults to where the session's main agent first ran a command.
func (s *accelerators) workspaceFor(ctx context.Context, req jobRequest) (workspace, error) {
	session := hexSum([]byte(req.SessionID))
	key, err := sessionTable.get(s.db, session)
	if err != nil {
		return workspace{}, err
	}
	return s.agents.of(ctx, cmp.Or(req.RunnerWorkspaceKey, key, "npu-jobs/"+session))
}

func (s *accelerators) submit(r *http.Request, req jobRequest) (any, error) {
	ctx := r.Context()
	if req.JobID = cmp.Or(req.JobID, "npu-job-"+rand.Text()); req.SessionID == "" || !idPattern.MatchString(req.JobID) {
		return nil, errors.New("sessionId is required, and jobId must have 1 to 160 of A-Z a-z 0-9 _ : . -")
	}
	if known, err := jobTable.get(s.db, req.JobID); err != nil || known.ID != "" {
		return nil, cmp.Or(err, errors.New("jobId: has already been used"))
	}
	w, err := s.workspaceFor(ctx, req)
	if err != nil {
		return nil, err
	}
	env, err := s.environments.withHead(ctx, req.EnvironmentRevisionID)
	if err == nil {
		env, err = s.environments.provide(ctx, w.Client, env)
	}
	if err != nil {
		return nil, err
	}
	config, _ := req.Inputs["configPath"].(string)
	res, err := call(ctx, w.NPU.SubmitJob, &skerryv1.SubmitJobRequest{WorkloadId: req.WorkloadID, EnvironmentId: env, ConfigPath: config, IdempotencyKey: hexSum([]byte(req.JobID)), WaitMs: new(uint32(0))})
	if err != nil {
		return nil, err
	}
	j := job{Request: req, Slot: w.slot, ID: res.Job.GetId()}
	if err := jobTable.put(s.db, req.JobID, j); err != nil {
		return nil, err
	}
	return s.show(ctx, j)
}

func (s *accelerators) find(id, session string) (job, error) {
	j, err := jobTable.get(s.db, id)
	if err == nil && (j.ID == "" || j.Request.SessionID != session) {
		err = statusError{http.StatusNotFound, errors.New("NPU job not found")}
	}
	return j, err
}

func (s *accelerators) reading(part func(object) (any, error)) handler {
	return func(r *http.Request) (any, error) {
		j, err := s.find(r.PathValue("id"), r.URL.Query().Get("session_id"))
		if err != nil {
			return nil, err
		}
		shown, err := s.show(r.Context(), j)
		if err != nil {
			return nil, err
		}
		return part(shown)
	}
}

func (s *accelerators) cancel(r *http.Request, req struct{ SessionID string }) (any, error) {
	j, err := s.find(r.PathValue("id"), req.SessionID)
	if err != nil {
		return nil, err
	}
	api, err := s.agents.at(r.Context(), j.Slot)
	if err == nil {
		_, err = call(r.Context(), api.NPU.CancelJob, &skerryv1.CancelJobRequest{JobId: j.ID, WaitMs: new(uint32(5000))})
	}
	if err != nil {
		return nil, err
	}
	return s.show(r.Context(), j)
}

func (s *accelerators) jobs(ctx context.Context, match func(job) bool) ([]object, error) {
	found, err := jobTable.where(s.db, match)
	slices.SortFunc(found, func(a, b job) int { return strings.Compare(a.ID, b.ID) })
	out := []object{}
	for _, j := range found {
		shown, err := s.show(ctx, j)
		if err != nil {
			return out, err
		}
		out = append(out, shown)
	}
	return out, err
}

func (s *accelerators) show(ctx context.Context, j job) (object, error) {
	if j.Final != nil {
		return j.Final, nil
	}
	api, err := s.agents.at(ctx, j.Slot)
	if err != nil {
		return nil, err
	}
	res, err := call(ctx, api.NPU.GetJob, &skerryv1.GetJobRequest{JobId: j.ID})
	if err != nil {
		return nil, err
	}
	e, req, inputs := res.Job.Execution, j.Request, object{}
	maps.Copy(inputs, req.Inputs)
	out := present(object{"id": req.JobID, "sessionId": req.SessionID, "workloadId": req.WorkloadID, "workspaceRoot": req.WorkspaceRoot, "inputs": inputs, "state": res.Job.State,
		"logs": output{e.Stdout.GetText(), e.Stderr.GetText(), e.Stdout.GetOmittedBytes()+e.Stderr.GetOmittedBytes() > 0}, "error": failure(e.Verdict),
		"createdAt": isoStamp(e.Times.GetAccepted()), "startedAt": isoStamp(e.Times.GetStarted()), "finishedAt": isoStamp(e.Times.GetEnded()),
		"updatedAt": isoStamp(cmp.Or(e.Times.GetEnded(), e.Times.GetStarted(), e.Times.GetAccepted()))})
	if !skerryv1.Terminal(e.State) || e.State == skerryv1.StateUnknown {
		return out, nil
	}
	if e.Snapshot != nil {
		created, _, err := changedFiles(ctx, api, e)
		if err != nil {
			return nil, err
		}
		out["exitCode"], out["createdFiles"] = exitCode(e.Verdict), list(created)
	}
	j.Final = out
	return out, jobTable.put(s.db, req.JobID, j)
}
