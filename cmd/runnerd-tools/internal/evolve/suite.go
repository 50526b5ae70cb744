package evolve

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"skerry.internal/proto/problem"
)

// suiteCommand unpacks the frozen project for each candidate, so no change to a test lasts.
const suiteCommand = `mkdir project; tar -xf project.tar -C project --no-same-owner; cat candidate > "project/$(cat entrypoint)"; cd project
SCIENCE_AGENT_JUNIT_XML=$RESULT PYTEST_ADDOPTS=--junitxml=$RESULT bash ../command`

// suite scores the pass rate of a project's tests. The starting point's report fixes
// the set of tests (spec.Cases), so a candidate gains nothing by removing or adding any.
type suite struct {
	*spec
	run executor
}

func newSuite(s *spec, run executor) (suite, error) {
	var names []string
	archive := tar.NewReader(bytes.NewReader(s.Input))
	for header, err := archive.Next(); err == nil; header, err = archive.Next() {
		names = append(names, path.Clean(header.Name))
	}
	matched := false
	for i, glob := range s.FrozenGlobs {
		field, glob := fmt.Sprintf("frozenGlobs[%d]", i), path.Clean(strings.TrimPrefix(glob, "/workspace/"))
		matches := func(name string) bool { return doublestar.MatchUnvalidated(glob, name) }
		switch {
		case !doublestar.ValidatePattern(glob):
			return suite{}, problem.Invalid(field, "use a pattern such as tests/**", "is not a valid pattern")
		case matches(s.EntrypointPath):
			return suite{}, problem.Invalid(field, "narrow the pattern", "matches entrypointPath, which candidates replace")
		}
		matched = matched || slices.ContainsFunc(names, matches)
	}
	if !matched {
		return suite{}, problem.Invalid("frozenGlobs", "name the test files", "matches no file in the workspace")
	}
	return suite{s, run}, nil
}

func (s suite) score(ctx context.Context, source string, st stage) (score, error) {
	out, err := s.run(ctx, job{map[string][]byte{"project.tar": s.Input, "candidate": []byte(source),
		"entrypoint": []byte(s.EntrypointPath), "command": []byte(s.TestCmd)}, suiteCommand})
	if err != nil {
		return score{}, err
	}
	report := parseJUnit(out.result)
	if s.Cases == nil {
		if _, groups := s.shards(test); len(report) < groups {
			return invalid("$SCIENCE_AGENT_JUNIT_XML has %d tests for %d groups: %s", len(report), groups, out.log), nil
		}
		s.Cases = slices.SortedFunc(maps.Keys(report), func(a, b string) int {
			x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
			return bytes.Compare(x[:], y[:])
		})
	}
	if !slices.ContainsFunc(s.Cases, func(id string) bool { return report[id] != nil }) {
		return invalid("no test ran: %s", out.log), nil
	}
	return s.passRate(report, st), nil
}

func (s suite) passRate(report map[string]*testCase, st stage) score {
	from, to := s.shards(st)
	_, groups := s.shards(test)
	var failures []string
	total := 0
	for i, id := range s.Cases {
		if group := i % groups; group < from || group >= to {
			continue
		}
		total++
		if c := report[id]; c == nil {
			failures = append(failures, id+": did not run")
		} else if faults := c.faults(); len(faults) > 0 {
			failures = append(failures, fmt.Sprintf("%s: %.300s %.500s", id, faults[0].Message, faults[0].Text))
		}
	}
	return score{Valid: true, Value: 1 - float64(len(failures))/float64(total), Feedback: fmt.Sprintf("%.4000s", strings.Join(failures, "\n"))}
}

func (s suite) damage(ctx context.Context) (string, string, error) {
	return emptyFunctions(ctx, s.run, s.Start)
}

func (s suite) contract() string {
	return fmt.Sprintf("Write the file %s. Keep its interface. It is tested with: %s", s.EntrypointPath, s.TestCmd)
}

type testSuite struct {
	Suites []testSuite `xml:"testsuite"`
	Cases  []*testCase `xml:"testcase"`
}

type testCase struct {
	Class    string      `xml:"classname,attr"`
	Name     string      `xml:"name,attr"`
	Failures []testFault `xml:"failure"`
	Errors   []testFault `xml:"error"`
	Skipped  []testFault `xml:"skipped"`
}

type testFault struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

func (c *testCase) faults() []testFault { return slices.Concat(c.Failures, c.Errors, c.Skipped) }

// parseJUnit returns tests by id, or none for a malformed report. Of duplicates, a failure counts.
func parseJUnit(data []byte) map[string]*testCase {
	queue, cases := make([]testSuite, 1), map[string]*testCase{}
	if xml.Unmarshal(data, &queue[0]) != nil {
		return nil
	}
	for ; len(queue) > 0; queue = append(queue[1:], queue[0].Suites...) {
		for _, c := range queue[0].Cases {
			if id := c.Class + "::" + c.Name; cases[id] == nil || len(c.faults()) > 0 {
				cases[id] = c
			}
		}
	}
	return cases
}
