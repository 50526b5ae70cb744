package evolve

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Statuses of a run.
const (
	pending         = "pending"
	running         = "running"
	succeeded       = "succeeded"
	failed          = "failed"
	stopped         = "stopped"
	budgetExhausted = "budget_exhausted"
)

const (
	approvalTimeout   = 20 * time.Hour // leaves the time budget before the worker's credential expires
	recordLifetime    = 90 * 24 * time.Hour
	maxRecordedSource = 64 << 10
)

var errNotApproved = errors.New("the run was not approved")

// summary is the result of get_evolve_run.
type summary struct {
	ID                string    `json:"id"`
	Status            string    `json:"status"`
	Statement         string    `json:"statement"`
	Created           time.Time `json:"createdAt"`
	Candidates        int       `json:"candidates"`
	BaselineScore     float64   `json:"baselineScore"`
	BestScore         float64   `json:"bestScore"`
	BaselineTestScore *float64  `json:"baselineTestScore"`
	BestTestScore     *float64  `json:"bestTestScore"`
	Tokens            int64     `json:"tokens"`
	BestChange        string    `json:"bestChange,omitempty"`
	BestPath          string    `json:"bestPath,omitempty"`
	BestSource        string    `json:"bestSource,omitempty"` // only if BestPath could not be written
	Note              string    `json:"note,omitempty"`
	StoppedEarly      bool      `json:"stoppedEarly,omitempty"`
}

// run is the durable state of an unfinished run. One goroutine owns it.
type run struct {
	summary
	Call     toolkit.Call
	Slot     int
	Probe    probe
	Deadline time.Time
	Nodes    []node

	service *service
}

func (r *run) home() remote.Workspace {
	return remote.ByID(r.service.worker.API(r.Call.Credential), r.Call.Workspace)
}

func (r *run) save(ctx context.Context) error {
	if err := runDir.Put(r.ID, r); err != nil {
		return err
	}
	value, err := json.Marshal(r.summary)
	if err == nil {
		_, err = remote.Call(ctx, remote.Tools(r.home().API).PutRecord, &skerryv1.PutRecordRequest{
			Kind: recordKind, Name: r.ID, Value: value, Project: true, ExpiresS: uint32(recordLifetime.Seconds())})
	}
	return err
}

// scoring gives use a scorer and a model, and counts their tokens.
func (r *run) scoring(ctx context.Context, s *spec, use func(scorer, *meter) error) error {
	jobs, tokens := newPool(r.service.worker, r.Call, s, r.Slot), &meter{Completer: r.service.model, limit: tokenBudget}
	defer jobs.close(ctx)
	tokens.used.Store(r.Tokens)
	sc, err := newScorer(s, jobs.run, tokens)
	if err == nil {
		err = use(sc, tokens)
	}
	if r.Tokens = tokens.used.Load(); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// propose probes the scoring, and stores the run unless the probe refuses it.
func (r *run) propose(ctx context.Context, s *spec) (probe, error) {
	err := r.scoring(ctx, s, func(sc scorer, _ *meter) (err error) {
		r.Probe, err = runProbe(ctx, s, sc)
		return err
	})
	if err != nil || r.Probe.refusal != "" {
		return r.Probe, err
	}
	r.Nodes, r.BaselineScore, r.BestScore = []node{{score: r.Probe.start, Parent: -1, Source: s.Start}}, r.Probe.Baseline, r.Probe.Baseline
	r.Note = "waiting for an admin's approval"
	if r.service.settings.EvolveWithoutApproval {
		r.begin()
	}
	if err := specDir.Put(r.ID, s); err != nil {
		return probe{}, err
	}
	return r.Probe, r.save(ctx)
}

func (r *run) begin() { r.Status, r.Note, r.Deadline = running, "", time.Now().Add(timeBudget) }

// complete takes a stored run to its end.
func (r *run) complete(ctx context.Context) {
	defer r.service.release(r)
	s, err := specDir.Get(r.ID)
	if err == nil && r.Status == pending {
		err = r.awaitApproval(ctx, s)
	}
	if err == nil && r.Status == running {
		err = errors.Join(r.search(ctx, s), r.conclude(ctx, s))
		r.Status = succeeded
	}
	if err != nil {
		r.Status, r.Note = statusOf(err), fmt.Sprintf("%.1000s", err.Error())
	}
	if err = r.save(ctx); err == nil {
		_, err = remote.Call(ctx, remote.Tools(r.home().API).PostNotice, &skerryv1.PostNoticeRequest{Kind: "evolve_end", Id: r.ID,
			Text: fmt.Sprintf("%s %s: score %.4f, from %.4f; read it with get_evolve_run", r.ID, r.Status, r.BestScore, r.BaselineScore)})
	}
	if err != nil {
		r.service.log.WarnContext(ctx, "end of run not recorded", "run", r.ID, "error", err)
	}
}

func statusOf(err error) string {
	switch {
	case errors.Is(err, errNotApproved):
		return stopped
	case errors.Is(err, errBudget):
		return budgetExhausted
	}
	return failed
}

func (r *run) awaitApproval(ctx context.Context, s *spec) error {
	// Keys are sorted, so the long proposal is the part that may be cut off.
	shown, err := json.Marshal(map[string]any{"id": r.ID, "budget": map[string]any{"tokens": tokenBudget, "seconds": timeBudget.Seconds()},
		"declaredRisks": s.Risks, "probe": r.Probe, "proposal": s.CreateEvolveRun})
	if err != nil {
		return err
	}
	for time.Since(r.Created) < approvalTimeout {
		res, err := remote.Call(ctx, remote.Tools(r.home().API).RequestApproval, &skerryv1.RequestApprovalRequest{Tool: "create_evolve_run", Arguments: string(shown), WaitMs: longPollMs})
		if err != nil {
			return err
		}
		switch res.Approval.GetState() {
		case "approved":
			r.begin()
			return r.save(ctx)
		case "denied":
			return fmt.Errorf("%w: %s", errNotApproved, cmp.Or(res.Approval.Reason, "an admin denied it"))
		}
	}
	return fmt.Errorf("%w within %.0f hours", errNotApproved, approvalTimeout.Hours())
}

func (r *run) search(ctx context.Context, s *spec) error {
	limited, cancel := context.WithDeadlineCause(ctx, r.Deadline, fmt.Errorf("the time %w", errBudget))
	defer cancel()
	return r.scoring(limited, s, func(sc scorer, tokens *meter) error {
		return search{s, sc, tokens}.run(limited, r.Nodes, func(nodes []node) error {
			top := best(nodes)
			r.Nodes, r.Candidates, r.BestScore, r.BestChange, r.Tokens = nodes, len(nodes)-1, top.Value, top.Change, tokens.used.Load()
			return r.save(ctx)
		})
	})
}

// conclude delivers the results and scores the test shards, also after a failed search.
func (r *run) conclude(ctx context.Context, s *spec) error {
	r.StoppedEarly = r.Candidates < int(s.Expansions)
	if r.BestScore == r.BaselineScore {
		r.Note = "no candidate beat the starting point"
	}
	if err := r.deliver(ctx, s); err != nil || s.Split.TestShards == 0 {
		return err
	}
	return r.scoring(ctx, s, func(sc scorer, _ *meter) error {
		final, err := sc.score(ctx, best(r.Nodes).Source, test)
		if err != nil {
			return err
		}
		r.BestTestScore = &final.Value
		start, err := sc.score(ctx, s.Start, test)
		if err == nil {
			r.BaselineTestScore = &start.Value
		}
		return err
	})
}

func (r *run) deliver(ctx context.Context, s *spec) error {
	extension := ".py"
	if s.Mode == modeJudge {
		extension = ".md"
	}
	dir := "evolve/" + r.ID
	name := dir + "/best" + cmp.Or(path.Ext(cmp.Or(s.EntrypointPath, s.StartingPointPath)), extension)
	nodes, err := json.MarshalIndent(r.Nodes, "", "  ")
	if err != nil {
		return err
	}
	if err = r.home().CheckDir(ctx, dir); err == nil {
		err = r.home().Write(ctx, map[string][]byte{name: []byte(best(r.Nodes).Source), dir + "/candidates.json": nodes})
	}
	if err != nil {
		if quoted, _ := json.Marshal(best(r.Nodes).Source); len(quoted) <= maxRecordedSource {
			r.BestSource = best(r.Nodes).Source
		}
		return fmt.Errorf("write %s: %w", dir, err)
	}
	r.BestPath = name
	return nil
}
