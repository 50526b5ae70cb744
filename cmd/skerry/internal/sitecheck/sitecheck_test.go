package sitecheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTargets(t *testing.T) {
	s := site{pools: []*skerryv1.Pool{{Spec: &skerryv1.PoolSpec{Name: "pool"}}}, runners: []*skerryv1.Runner{
		{Name: "busy", Running: 3}, {Name: "idle"}, {Name: "chips", Devices: []*skerryv1.DeviceCount{{Count: 8}}}, {Name: "ill", LaunchProblem: "full disk"},
		{Name: "down", State: "down"}, {Name: "store", StorageOnly: true}, {Name: "pilot", Pool: "pool"}}}
	for _, c := range []struct {
		named string
		all   bool
		want  string
	}{
		{"", false, "idle+1 chips+0 ill+0 down+0 pool+0 "},
		{"", true, "busy+0 idle+0 chips+0 ill+0 down+0 pool+0 "},
		{"idle busy idle", false, "busy+0 idle+0 "},
		{"pool store", false, ""},
	} {
		targets, err := s.targets(strings.Fields(c.named), c.all)
		got := ""
		for _, target := range targets {
			got += fmt.Sprintf("%s+%d ", target.name, target.similar)
		}
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestOnlyEvidencePasses(t *testing.T) {
	for _, c := range []struct{ first, second, cleanup, want Status }{
		{Passed, Skipped, Passed, Passed},
		{Skipped, Skipped, Passed, NotRun},
		{Passed, NotRun, Passed, NotRun},
		{Failed, NotRun, Passed, Failed},
		{Passed, Passed, Failed, Failed},
	} {
		r := Report{Targets: []TargetReport{{Results: []Result{{Status: c.first}, {Status: c.second}}}}, Cleanup: Result{Status: c.cleanup}}
		if got := r.conclusion(); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestErrorsBecomeResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := check{limit: usualLimit, remedy: "its own"}
		for want, run := range map[string]func(context.Context) error{
			"failed|broken|its own": func(context.Context) error { return errors.New("broken") },
			"not run|used up|raise it": func(context.Context) error {
				return problem.Connect(problem.New(connect.CodeResourceExhausted, problem.QuotaExceeded, "raise it", "used up"))
			},
			"failed|it did not end in 3m0s: context deadline exceeded|its own": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		} {
			r := c.measure(t.Context(), 0, func(ctx context.Context) (string, error) { return "all is well", run(ctx) })
			if got := fmt.Sprintf("%s|%s|%s", r.Status, r.Detail, r.Remedy); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestRedactedReport(t *testing.T) {
	const text = "node17 genomics-pilot-0123456789 192.0.2.7 /home/maria/x head3 cpu-limit"
	result := Result{Detail: text, Remedy: text}
	r := &Report{names: []string{"node17", "genomics", "cpu"}, Cleanup: result, Targets: []TargetReport{{Name: "node17", Host: text, Doctor: text, Results: []Result{result}}}}
	out, _ := json.Marshal(r.Redacted("https://head3:7777"))
	for _, word := range []string{"node17", "genomics", "192.0.2.7", "maria", "head3"} {
		if strings.Contains(string(out), word) {
			t.Errorf("%s is in %s", word, out)
		}
	}
	if !strings.Contains(string(out), "cpu-limit") || r.Targets[0].Results[0] != result {
		t.Errorf("too much was hidden: %s, %v", out, r)
	}
}
