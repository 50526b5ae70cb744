package evolve

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// Scoring modes.
const (
	modeDataset = "dataset_metric"
	modeTests   = "test_gate"
	modeScript  = "custom_script"
	modeJudge   = "llm_judge"
)

// Budgets and limits of a run.
const (
	tokenBudget      = 600_000
	timeBudget       = 2 * time.Hour
	candidateTimeout = 180 * time.Second
	maxSourceChars   = 200_000
	maxInputBytes    = 64 << 20
	minRounds        = 4
)

// spec is a validated proposal with its defaults and frozen inputs.
type spec struct {
	toolspec.CreateEvolveRun
	Start string
	Input []byte // the data set, or the project as a tar archive

	// The probe's first score sets these.
	Baseline float64  // the metric, for relative_to_baseline
	Cases    []string // ids of the tests, ordered by hash
}

func newSpec(a toolspec.CreateEvolveRun) (*spec, error) {
	s := &spec{CreateEvolveRun: a, Start: a.StartingPointText}
	s.Algorithm, s.ScaleMax = cmp.Or(s.Algorithm, "puct"), cmp.Or(s.ScaleMax, 10)
	s.Search = cmp.Or(s.Search, &toolspec.EvolveSearch{})
	s.Search.CPuct = cmp.Or(s.Search.CPuct, 1)
	if s.Mode == modeTests {
		groups := cmp.Or(s.CaseSplit, &toolspec.EvolveCaseSplit{RolloutGroups: 4, GateGroups: 4})
		s.Split = &toolspec.EvolveSplit{RolloutShards: groups.RolloutGroups, GateShards: groups.GateGroups, TestShards: groups.TestGroups}
	}
	return s, cmp.Or(s.checkRequired(), s.checkShape(), s.setDirection(),
		inRange("search.cPuct", s.Search.CPuct, 0.01, 10), inRange("search.priorExponent", s.Search.PriorExponent, 0, 4), inRange("scaleMax", s.ScaleMax, 1, 100),
		itemsUpTo("packages", s.Packages, 80), itemsUpTo("risks", s.Risks, 400), itemsUpTo("frozenGlobs", s.FrozenGlobs, 500))
}

func (s *spec) checkRequired() error {
	for _, f := range []struct{ mode, field, value string }{
		{s.Mode, "statement", s.Statement}, {s.Mode, "howScored", s.HowScored},
		{modeDataset, "datasetPath", s.DatasetPath}, {modeDataset, "targetColumn", s.TargetColumn}, {modeDataset, "metric", s.Metric},
		{modeTests, "testCmd", s.TestCmd}, {modeTests, "entrypointPath", s.EntrypointPath}, {modeTests, "frozenGlobs", strings.Join(s.FrozenGlobs, "")},
		{modeScript, "evaluatorSource", s.EvaluatorSource}, {modeJudge, "rubric", s.Rubric},
	} {
		if f.mode == s.Mode && strings.TrimSpace(f.value) == "" {
			return problem.Invalid(f.field, "add it", "is required in mode %s", s.Mode)
		}
	}
	return nil
}

func (s *spec) checkShape() error {
	switch hasPath, hasText := s.StartingPointPath != "", s.StartingPointText != ""; {
	case s.Expansions%s.Workers != 0 || s.Expansions < minRounds*s.Workers:
		return problem.Invalid("expansions", fmt.Sprintf("use %d, or change workers", minRounds*s.Workers), "must be a multiple of workers, and at least %d times as many", minRounds)
	case hasPath && hasText, !hasPath && !hasText && s.Mode != modeTests:
		return problem.Invalid("startingPointPath", "give either startingPointPath or startingPointText", "a run needs exactly one starting point")
	case s.Split == nil:
		return problem.Invalid("split", "add it", "is required in mode %s", s.Mode)
	}
	return nil
}

// setDirection refuses settings under which a worse metric would get a better score.
func (s *spec) setDirection() error {
	if s.Mode != modeDataset {
		return nil
	}
	direction, normalize, inverted := "minimize", "reciprocal", "identity"
	if s.Metric == "accuracy" || s.Metric == "r2" {
		direction, normalize, inverted = "maximize", "identity", "reciprocal"
	}
	s.Direction, s.Normalize = cmp.Or(s.Direction, direction), cmp.Or(s.Normalize, normalize)
	switch {
	case s.Direction != direction:
		return problem.Invalid("direction", "use "+direction, "%s would reward a worse %s", s.Direction, s.Metric)
	case s.Normalize == inverted:
		return problem.Invalid("normalize", "use "+normalize, "%s would reward a worse %s", s.Normalize, s.Metric)
	}
	return nil
}

func inRange(field string, value, least, most float64) error {
	if value < least || value > most {
		return problem.Invalid(field, fmt.Sprintf("use %g to %g", least, most), "%g is out of range", value)
	}
	return nil
}

func itemsUpTo(field string, items []string, chars int) error {
	for i, item := range items {
		if len([]rune(item)) > chars {
			return problem.Limit(fmt.Sprintf("%s[%d]", field, i), fmt.Sprintf("%d characters", chars), "shorten it")
		}
	}
	return nil
}

// stage selects shards by their purpose.
type stage int

const (
	rollout stage = iota // feedback for the model
	gate                 // ranking
	test                 // the final score
)

// shards returns the half-open range of a stage's shard numbers.
func (s *spec) shards(st stage) (from, to int) {
	for _, n := range []uint32{s.Split.RolloutShards, s.Split.GateShards, s.Split.TestShards}[:st+1] {
		from, to = to, to+int(n)
	}
	return from, to
}

// solved is the score at which a search stops.
func (s *spec) solved() float64 {
	if s.Mode == modeJudge {
		return 0.85
	}
	return 0.999
}
