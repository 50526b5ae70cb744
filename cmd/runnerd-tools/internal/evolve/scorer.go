package evolve

import (
	"context"
	_ "embed"
	"fmt"

	"skerry.internal/cmd/runnerd-tools/internal/model"
)

//go:embed driver.py
var driver []byte

// scorer is a scoring mode. A bad candidate gives an invalid score; an error means
// that scoring itself failed.
type scorer interface {
	score(ctx context.Context, source string, st stage) (score, error)
	// damage returns a deliberately worse copy of the starting point, and what was done to it.
	damage(ctx context.Context) (source, label string, err error)
	// contract tells the model what a candidate must provide.
	contract() string
}

type score struct {
	Valid    bool    `json:"valid"`
	Value    float64 `json:"score"`            // 0 to 1; higher is better
	Metric   float64 `json:"metric,omitempty"` // before normalization
	Feedback string  `json:"feedback,omitempty"`
	crashed  bool    // the evaluator gave no result
}

func invalid(format string, args ...any) score {
	return score{Feedback: fmt.Sprintf("%.4000s", fmt.Sprintf(format, args...))}
}

// job is a shell command for a new directory that has only these files. It writes to the file $RESULT.
type job struct {
	files   map[string][]byte
	command string
}

type outcome struct {
	result  []byte // nil if the job wrote none
	log     string // how it ended, and the end of its output
	seconds float64
}

// executor runs a job in isolation.
type executor func(context.Context, job) (outcome, error)

func newScorer(s *spec, run executor, judge model.Completer) (scorer, error) {
	switch s.Mode {
	case modeDataset:
		return newDataset(s, run)
	case modeTests:
		return newSuite(s, run)
	case modeScript:
		return script{s, run}, nil
	}
	return grader{s, judge}, nil
}

// emptyFunctions removes the bodies of Python functions. Any other source becomes empty.
func emptyFunctions(ctx context.Context, run executor, source string) (string, string, error) {
	out, err := run(ctx, job{map[string][]byte{"driver.py": driver, "candidate.py": []byte(source)}, "python3 driver.py damage"})
	if len(out.result) == 0 {
		return "", "empty file", err
	}
	return string(out.result), "emptied functions", err
}
