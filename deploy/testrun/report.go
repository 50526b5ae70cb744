package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/testkit/condition"
)

// result is the outcome of one package.
type result struct {
	name  string
	tests []*test // the first has the output that belongs to no test
	err   error
	// cpu includes all processes that the tests started.
	wall, cpu time.Duration
}

type test struct {
	name string
	// outcome is pass, fail or skip, or empty if the test did not finish.
	outcome string
	// paused is set while a parallel test waits for its turn.
	paused  bool
	seconds float64
	output  []string
	// conditionEffect is the test's evidence that its condition took effect.
	conditionEffect string
}

var (
	framing = regexp.MustCompile(`^\s*(=== [A-Z]+ |--- (PASS|FAIL|SKIP): )`)
	logged  = regexp.MustCompile(`^\s+\S+\.go:\d+: `)
	crashed = regexp.MustCompile(`^(panic:|fatal error:|WARNING: DATA RACE)`)
)

// briefLines is how many of a failed test's last lines a summary has.
const briefLines = 12

func parse(name string, events []byte) *result {
	r := &result{name: name, tests: []*test{{}}}
	byName := map[string]*test{"": r.tests[0]}
	for line := range bytes.Lines(events) {
		var e struct {
			Action, Test, Output string
			Key, Value           string
			Elapsed              float64
		}
		if r.err = json.Unmarshal(line, &e); r.err != nil {
			break
		}
		t := byName[e.Test]
		if t == nil {
			t = &test{name: e.Test}
			byName[e.Test], r.tests = t, append(r.tests, t)
		}
		switch e.Action {
		case "pass", "fail", "skip":
			t.outcome, t.seconds = e.Action, e.Elapsed
		case "pause", "cont":
			t.paused = e.Action == "pause"
		case "attr":
			if e.Key == condition.EffectAttr {
				t.conditionEffect = e.Value
			}
		case "output":
			if !framing.MatchString(e.Output) {
				t.output = append(t.output, strings.TrimSuffix(e.Output, "\n"))
			}
		}
	}
	return r
}

func (r *result) failed() bool { return r.err != nil || r.tests[0].outcome != "pass" }

func (r *result) print(w io.Writer) {
	status := "ok  "
	if r.failed() {
		status = "FAIL"
		r.printFailures(w, 300)
	}
	if r.failed() || len(r.tests) > 1 {
		fmt.Fprintf(w, "%s %-44s %5.1f s, %5.1f s of CPU\n", status, r.name, r.wall.Seconds(), r.cpu.Seconds())
	}
}

// printFailures prints each test that failed, or that was running when its binary ended.
func (r *result) printFailures(w io.Writer, last int) {
	for _, t := range r.tests {
		if t.outcome == "pass" && t.name != "" || t.outcome == "skip" || t.paused && len(t.output) == 0 {
			continue
		}
		name := cmp.Or(t.name, fmt.Sprintf("(%v)", r.err))
		if t.outcome == "" && t.name != "" {
			name += " (did not finish)"
		}
		fmt.Fprintf(w, "--- FAIL: %s %s\n", r.name, name)
		t.printOutput(w, last)
	}
}

// printOutput prints the last lines, and the start of each message, panic and data race.
func (t *test) printOutput(w io.Writer, last int) {
	const messageLines, crashLines = 4, 25
	until := 0
	for i, line := range t.output {
		if crashed.MatchString(line) {
			until = i + crashLines
		} else if logged.MatchString(line) {
			until = max(until, i+messageLines)
		}
		if i < until || i >= len(t.output)-last {
			fmt.Fprintf(w, "%.1000s\n", line)
		} else if i == until {
			fmt.Fprintln(w, "    ...")
		}
	}
}

// printSkips prints one line for each reason.
func (r *result) printSkips(w io.Writer) {
	names := map[string][]string{}
	for _, t := range r.tests[1:] {
		if t.outcome != "skip" {
			continue
		}
		reason := "no reason given"
		for _, line := range t.output {
			if prefix := logged.FindString(line); prefix != "" {
				reason = line[len(prefix):]
			}
		}
		names[reason] = append(names[reason], t.name)
	}
	for _, reason := range slices.Sorted(maps.Keys(names)) {
		shown := names[reason]
		if len(shown) > 3 {
			shown = append(shown[:3:3], "...")
		}
		fmt.Fprintf(w, "%s: %d skipped: %.200s (%s)\n", r.name, len(names[reason]), reason, strings.Join(shown, ", "))
	}
}

// summarize reports whether at least one test ran and none failed.
func summarize(w io.Writer, results []*result, wall time.Duration) bool {
	slices.SortStableFunc(results, func(a, b *result) int { return cmp.Compare(b.cpu, a.cpu) })
	var tests []test
	var cpu time.Duration
	fmt.Fprintln(w, "\nmost CPU time:")
	for i, r := range results {
		if cpu += r.cpu; i < 5 {
			fmt.Fprintf(w, "%7.1f s  %s\n", r.cpu.Seconds(), r.name)
		}
		for _, t := range r.tests[1:] {
			if !strings.Contains(t.name, "/") {
				tests = append(tests, test{name: strings.Fields(r.name)[0] + " " + t.name, seconds: t.seconds})
			}
		}
	}
	slices.SortStableFunc(tests, func(a, b test) int { return cmp.Compare(b.seconds, a.seconds) })
	fmt.Fprintln(w, "slowest tests:")
	for _, t := range tests[:min(len(tests), 10)] {
		fmt.Fprintf(w, "%7.1f s  %s\n", t.seconds, t.name)
	}
	for _, r := range results {
		r.printSkips(w)
	}
	failed := slices.DeleteFunc(slices.Clone(results), func(r *result) bool { return !r.failed() })
	for _, r := range failed {
		r.printFailures(w, briefLines)
	}
	fmt.Fprintf(w, "%d tests in %.0f s, %.0f s of CPU; %d of %d packages failed\n", len(tests), wall.Seconds(), cpu.Seconds(), len(failed), len(results))
	return len(failed) == 0 && len(tests) > 0
}
