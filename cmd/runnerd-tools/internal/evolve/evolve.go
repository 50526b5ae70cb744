// Package evolve improves a program or text by letting a model rewrite it and
// scoring each candidate on held-out cases.
//
// Each candidate is an execution in the emptied workspace of a reusable child agent. If a runner loses
// the execution or is unreachable for five minutes, the candidate runs on another runner.
//
// A data set's metric m becomes a score from 0 to 1 as the run's normalize setting says. By default
// the score is m for a metric to maximize, and 1/(1+m) for one to minimize. With relative_to_baseline
// it is m/(b+m) or b/(b+m), where b is the starting point's metric. A model's judgement is the median
// of one grading per shard.
//
// Before a run, the probe scores the starting point and a damaged copy of it on the gate shards. The
// lead is the difference between those scores. The run is refused if the lead is 0.01 or less, or if
// the starting point's score is closer to 1 than a quarter of the lead. A scoring script is also
// refused if two scorings of the starting point differ by half the lead or more, if it crashes on the
// damaged copy, or if it rates a candidate that cannot be imported as highly as the starting point.
package evolve

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"skerry.internal/cmd/runnerd-tools/internal/jsondir"
	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/api/wspath"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxUnfinished = 4
	recordKind    = "evolve"

	// Unfinished runs and their inputs, in the worker's directory.
	runDir  jsondir.Dir[run]  = "runs"
	specDir jsondir.Dir[spec] = "specs"
)

type service struct {
	worker   *toolkit.Worker
	settings toolspec.ModelSettings
	model    *model.Client
	log      *slog.Logger

	mu    sync.Mutex
	slots [maxUnfinished]string // ids of unfinished runs
}

// New registers the tools, and resumes the runs of a worker that was killed.
func New(w *toolkit.Worker) error {
	s := &service{worker: w, log: slog.Default()}
	if err := w.Settings(&s.settings); err != nil {
		return err
	}
	s.model = model.New(s.settings, w.HTTP)
	toolkit.HandleLasting(w, "create_evolve_run", s.create)
	toolkit.Handle(w, "get_evolve_run", s.get)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range runDir.All(s.log) {
		r.service, s.slots[r.Slot] = s, r.ID
		w.Go(r.complete)
	}
	return nil
}

func (s *service) claim(r *run) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Slot = slices.Index(s.slots[:], ""); r.Slot < 0 {
		return problem.Limit("", fmt.Sprintf("%d unfinished runs", maxUnfinished), "wait for one to finish, or ask an admin to decide the pending ones")
	}
	s.slots[r.Slot] = r.ID
	return nil
}

func (s *service) release(r *run) {
	runDir.Delete(r.ID)
	specDir.Delete(r.ID)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slots[r.Slot] = ""
}

func (s *service) create(ctx context.Context, call toolkit.Call, a toolspec.CreateEvolveRun) (toolkit.Result, error) {
	r := &run{service: s, Call: call, summary: summary{ID: jsondir.NewID("evo_"), Statement: a.Statement, Status: pending, Created: time.Now().UTC()}}
	sp, err := newSpec(a)
	if a.Thinking == "enabled" && s.settings.ThinkingKwarg == "" {
		err = problem.Invalid("thinking", "omit it, or ask the operator to set tools.model.thinking_kwarg", "cannot be enabled for this model")
	}
	if err := cmp.Or(err, s.model.Check("judgeModelId", a.JudgeModelID)); err != nil {
		return toolkit.Result{}, err
	}
	if err := freeze(ctx, r.home(), sp); err != nil {
		return toolkit.Result{}, err
	}
	if err := s.claim(r); err != nil {
		return toolkit.Result{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeBudget)
	defer cancel()
	defer s.worker.Report(call, func() string { return "probing the scoring" })()
	p, err := r.propose(ctx, sp)
	if err != nil || p.refusal != "" {
		s.release(r)
		return toolkit.Result{Value: proposal{Probe: p, RefusedBecause: p.refusal}}, err
	}
	result := toolkit.Result{Value: proposal{Run: r.summary, Probe: p}}
	s.worker.Go(r.complete)
	return result, nil
}

type proposal struct {
	Run            summary `json:"run,omitzero"`
	Probe          probe   `json:"probe,omitzero"`
	RefusedBecause string  `json:"refusedBecause,omitempty"`
}

// freeze reads the run's inputs, so that later changes to the workspace do not affect it.
func freeze(ctx context.Context, home remote.Workspace, s *spec) (err error) {
	if s.StartingPointPath != "" {
		if s.Start, err = readSource(ctx, home, s.StartingPointPath); err != nil {
			return remote.Blame("startingPointPath", err)
		}
	}
	switch s.Mode {
	case modeDataset:
		s.Input, err = home.Read(ctx, s.DatasetPath, maxInputBytes)
		return remote.Blame("datasetPath", err)
	case modeTests:
		current, err := readSource(ctx, home, s.EntrypointPath)
		if err == nil {
			s.EntrypointPath, err = wspath.Clean("path", s.EntrypointPath)
		}
		if err != nil {
			return remote.Blame("entrypointPath", err)
		}
		s.Start = cmp.Or(s.Start, current)
		s.Input, err = home.Read(ctx, "", maxInputBytes)
		return remote.Blame("mode", err)
	}
	return nil
}

func readSource(ctx context.Context, home remote.Workspace, path string) (string, error) {
	data, err := home.Read(ctx, path, utf8.UTFMax*maxSourceChars)
	if err != nil {
		return "", err
	}
	if data, err = textfile.Decode(data); err != nil || !utf8.Valid(data) {
		return "", problem.Invalid("path", "convert it to UTF-8", "is not UTF-8 text")
	}
	if utf8.RuneCount(data) > maxSourceChars {
		return "", problem.Limit("path", fmt.Sprintf("%d characters", maxSourceChars), "shorten the file")
	}
	return string(data), nil
}

// get reads the coordinator's record, which also follows the agent to another runner.
func (s *service) get(ctx context.Context, call toolkit.Call, a toolspec.GetEvolveRun) (toolkit.Result, error) {
	asked := time.Now()
	s.mu.Lock()
	unfinished := s.slots
	s.mu.Unlock()
	list, err := remote.Call(ctx, remote.Tools(s.worker.API(call.Credential)).ListRecords, &skerryv1.ListRecordsRequest{Kind: recordKind, Project: true, Name: a.RunID})
	if err != nil {
		return toolkit.Result{}, err
	}
	var latest summary
	for _, record := range list.Records {
		var found summary
		if record.Agent == call.Agent && json.Unmarshal(record.Value, &found) == nil && found.Created.After(latest.Created) {
			latest = found
		}
	}
	if latest.ID == "" {
		return toolkit.Result{}, toolkit.Missing("runId", "use an id from create_evolve_run", "no such run")
	}
	if (latest.Status == pending || latest.Status == running) && latest.Created.Before(asked) && !slices.Contains(unfinished[:], latest.ID) {
		latest.Status, latest.Note = stopped, "the run's token is no longer valid, or its workspace has moved to another runner"
	}
	return toolkit.Result{Value: latest}, nil
}
