package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const replayWindow = time.Minute

var errReused = errors.New("executionId: has already been used")

// executions serves the execution routes.
type executions struct {
	*dispatcher
	cfg    Config
	recent sync.Map // ids of synchronous calls within replayWindow
	active sync.Map // keys of synchronous runs
}

func (s *executions) register(m router) {
	m.signed("POST /shell-executions", http.StatusAccepted, withBody(s.submit))
	m.route("GET /shell-executions/{id}", http.StatusOK, s.owned(func(r *http.Request, x run) (any, error) { return s.record(r.Context(), x) }))
	m.route("GET /shell-executions/{id}/logs", http.StatusOK, s.owned(s.logs))
	m.route("POST /shell-executions/{id}/cancel", http.StatusAccepted, s.owned(s.cancel))
	m.signed("POST /execute-shell", http.StatusOK, withBody(func(r *http.Request, req request) (any, error) {
		req.Language = "shell"
		return s.execute(r.Context(), req)
	}))
	m.signed("POST /execute", http.StatusOK, withBody(func(r *http.Request, req request) (_ any, err error) {
		req.Language = cmp.Or(req.Language, "python")
		if req.EnvironmentID == "" {
			if req.EnvironmentID, err = s.environments.runtime(r.Context(), req); err != nil {
				return nil, err
			}
		}
		return s.execute(r.Context(), req)
	}))
}

func (s *executions) submit(r *http.Request, req request) (any, error) {
	req.Language, req.ExecutionTimeoutMs = "shell", 0
	if err := req.check(s.cfg); err != nil {
		return nil, err
	}
	x, _, err := s.accept(run{Key: req.ExecutionID, Request: req, Command: req.command(s.cfg)})
	if err != nil {
		return nil, err
	}
	return s.record(r.Context(), x)
}

func (s *executions) owned(h func(*http.Request, run) (any, error)) handler {
	return func(r *http.Request) (any, error) {
		x, err := runTable.get(s.db, r.PathValue("id"))
		if q := r.URL.Query(); err != nil || x.Key == "" || q.Get("sessionId") != x.Request.PermissionEpoch.SessionID || q.Get("agentId") != x.Request.AgentID {
			return nil, cmp.Or(err, errors.New("execution not found for this session and agent"))
		}
		return h(r, x)
	}
}

func (s *executions) cancel(r *http.Request, x run) (any, error) {
	x, err := s.markCancelled(x.Key)
	if err == nil {
		err = s.stop(r.Context(), x)
	}
	if err != nil {
		return nil, err
	}
	return s.record(r.Context(), x)
}

func (s *executions) execute(ctx context.Context, req request) (any, error) {
	if err := req.check(s.cfg); err != nil {
		return nil, err
	}
	id := req.ExecutionID
	if _, used := s.recent.LoadOrStore(id, true); used {
		return nil, statusError{http.StatusConflict, errReused}
	}
	time.AfterFunc(replayWindow, func() { s.recent.Delete(id) })
	x, dispatched, err := s.accept(run{Key: "sync/" + rand.Text(), Request: req, Command: req.command(s.cfg), Synchronous: true})
	if err != nil {
		return nil, err
	}
	s.active.Store(x.Key, true)
	defer s.active.Delete(x.Key)
	rec, err := s.await(ctx, x.Key, dispatched)
	if err != nil {
		s.abandon(x)
		return nil, err
	}
	s.report(x, runTable.remove(s.db, x.Key))
	if rec.Error != "" {
		return nil, errors.New(rec.Error)
	}
	return rec.Result, nil
}

func (s *executions) await(ctx context.Context, key string, dispatched <-chan struct{}) (*record, error) {
	select {
	case <-dispatched:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	x, err := runTable.get(s.db, key)
	if err != nil || x.Execution == "" {
		return nil, cmp.Or(err, errors.New(cmp.Or(x.Refusal, "the listener could not start the command")))
	}
	api, err := s.agents.at(ctx, x.Slot)
	if err == nil {
		_, err = awaitExecution(ctx, api, x.Execution)
	}
	if err != nil {
		return nil, err
	}
	return s.record(ctx, x)
}

// inFlight lists the synchronous calls whose state is known.
func (s *executions) inFlight(ctx context.Context) []object {
	entries := []object{}
	for key := range s.active.Range {
		x, err := runTable.get(s.db, key.(string))
		if err != nil || x.Key == "" {
			continue
		}
		if rec, err := s.record(ctx, x); err == nil && !skerryv1.Terminal(rec.State) {
			entries = append(entries, present(object{"executionId": rec.ID, "sessionId": rec.SessionID, "agentId": rec.AgentID, "language": x.Request.Language,
				"kernelMode": "ephemeral", "status": rec.State, "queuedAt": rec.QueuedAt, "startedAt": rec.StartedAt}))
		}
	}
	return entries
}
