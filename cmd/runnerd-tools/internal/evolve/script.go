package evolve

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

var docstring = regexp.MustCompile(`\A(?:\s|#.*\n)*[rRuU]?(?s:"""(.*?)"""|'''(.*?)''')`)

// script scores with the agent's own evaluator.
type script struct {
	*spec
	run executor
}

func (s script) score(ctx context.Context, source string, st stage) (score, error) {
	var shards []string
	for i, end := s.shards(st); i < end; i++ {
		shards = append(shards, fmt.Sprint(i))
	}
	out, err := s.run(ctx, job{map[string][]byte{"driver.py": driver, "candidate.py": []byte(source), "evaluator.py": []byte(s.EvaluatorSource)},
		"SCIENCE_AGENT_SHARDS=" + strings.Join(shards, ",") + " python3 driver.py evaluate"})
	return parseResult(out), err
}

func parseResult(out outcome) score {
	var result struct {
		Valid   *bool
		Metrics struct{ Score *float64 }
		Error   string
	}
	if json.Unmarshal(out.result, &result) != nil || result.Valid == nil {
		return score{crashed: true, Feedback: "the evaluator did not write {valid, metrics: {score}, error} to $SCIENCE_AGENT_RESULT: " + out.log}
	}
	switch value := result.Metrics.Score; {
	case !*result.Valid:
		return invalid("%s", result.Error)
	case value == nil || *value < 0 || *value > 1:
		return invalid("metrics.score must be a number from 0 to 1")
	default:
		return score{Valid: true, Value: *value, Feedback: fmt.Sprintf("%.4000s", result.Error)}
	}
}

func (s script) damage(ctx context.Context) (string, string, error) {
	return emptyFunctions(ctx, s.run, s.Start)
}

// contract shows only the evaluator's docstring, because its code may contain the answers.
func (s script) contract() string {
	text := "Write the Python module candidate.py. Keep its interface."
	if m := docstring.FindStringSubmatch(s.EvaluatorSource); m != nil {
		text += fmt.Sprintf("\n%.8000s", m[1]+m[2])
	}
	return text
}
