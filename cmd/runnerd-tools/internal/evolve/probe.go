package evolve

import (
	"context"
	"fmt"
	"math"
	"regexp"
)

const (
	minDifference = 0.01
	rounding      = 1e-9
	unimportable  = "raise ImportError('this candidate cannot be imported')\n"
)

// bareErrors matches feedback that has only the names of exceptions.
var bareErrors = regexp.MustCompile(`\A(?:(?:case|shard|[^\pL])*\w*(?:Error|Exception))+[^\pL]*\z`)

// probe is the result of checking that a scoring can rank candidates.
type probe struct {
	Baseline float64 `json:"baseline"`
	Worsened float64 `json:"worsened"`
	Flat     bool    `json:"flat"`
	Label    string  `json:"label"`
	start    score
	refusal  string
}

// IsZero reports that the probe ended before it had both scores.
func (p probe) IsZero() bool { return p.Label == "" }

func runProbe(ctx context.Context, s *spec, sc scorer) (probe, error) {
	start, err := sc.score(ctx, s.Start, gate)
	switch {
	case err != nil:
		return probe{}, err
	case !start.Valid:
		return probe{refusal: "the starting point fails: " + start.Feedback}, nil
	case start.Value >= s.solved():
		return probe{refusal: fmt.Sprintf("the starting point is already solved, with %.4f; use harder cases", start.Value)}, nil
	}
	source, label, err := sc.damage(ctx)
	if err != nil {
		return probe{}, err
	}
	damaged, err := sc.score(ctx, source, gate)
	if err != nil {
		return probe{}, err
	}
	difference := start.Value - damaged.Value
	p := probe{Baseline: start.Value, Worsened: damaged.Value, Flat: difference <= minDifference+rounding, Label: label, start: start}
	switch {
	case p.Flat:
		p.refusal = fmt.Sprintf("the scoring does not separate the starting point (%.4f) from a damaged copy (%s, %.4f); "+
			"start from something that partly works, or rescale the score (normalize: relative_to_baseline for a data set)", p.Baseline, label, p.Worsened)
	case 1-start.Value < difference/4-rounding:
		p.refusal = fmt.Sprintf("the starting point (%.4f) leaves too little headroom; use harder cases", start.Value)
	case s.Mode == modeScript:
		p.refusal, err = probeScript(ctx, sc, s.Start, start, damaged)
	}
	return p, err
}

// probeScript returns why an evaluator is unfit, or "".
func probeScript(ctx context.Context, sc scorer, source string, start, damaged score) (string, error) {
	if damaged.crashed {
		return "the evaluator crashes on a damaged candidate; catch its exceptions: " + damaged.Feedback, nil
	}
	if !damaged.Valid && damaged.Feedback == "" || bareErrors.MatchString(damaged.Feedback) {
		return "the evaluator reports errors without messages; put traceback.format_exc() into error", nil
	}
	again, err := sc.score(ctx, source, gate)
	if err != nil {
		return "", err
	}
	if math.Abs(again.Value-start.Value) >= (start.Value-damaged.Value)/2 {
		return fmt.Sprintf("the evaluator is noisy: the starting point scored %.4f, then %.4f; seed it with the shard number", start.Value, again.Value), nil
	}
	broken, err := sc.score(ctx, unimportable, gate)
	if broken.Value >= start.Value {
		return "the evaluator scores an unimportable candidate as well as the starting point; give it 0", err
	}
	return "", err
}
