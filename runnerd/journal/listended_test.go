package journal

import (
	"slices"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A runner has 3 s to respond, and may have millions of records and no failure among them.
func TestListOfFailuresUsesItsIndex(t *testing.T) {
	j := openTest(t, t.TempDir())
	for state, want := range map[string]string{"failed": "executions_unsuccessful", "cancelled": "executions_unsuccessful", "unknown": "executions_unsuccessful", "completed": "PRIMARY KEY"} {
		plan, err := query(t.Context(), j, planStep, "EXPLAIN QUERY PLAN "+listEnded(state), state, "~", 50)
		if err != nil || len(plan) != 1 || !strings.Contains(plan[0], want) {
			t.Errorf("%s: %q, %v", state, plan, err)
		}
	}
}

func TestListEndedOmitsDeletedRecords(t *testing.T) {
	j := openTest(t, t.TempDir())
	for _, id := range []string{"ex_1", "ex_2"} {
		if err := j.Import(t.Context(), &skerryv1.Execution{Id: id, Agent: "a", State: skerryv1.StateFailed}); err != nil {
			t.Fatal(err)
		}
	}
	last := execution("ex_3", "") // the last completion leaves a row when it is deleted
	if _, err := j.Accept(t.Context(), last); err != nil {
		t.Fatal(err)
	}
	last.Record.State = skerryv1.StateFailed
	if err := j.Finish(t.Context(), last.Record); err != nil {
		t.Fatal(err)
	}
	if err := j.DeleteExecutions(t.Context(), "a", []string{"ex_3"}); err != nil {
		t.Fatal(err)
	}
	list, err := ListEnded(t.Context(), j, skerryv1.StateFailed, "", 10)
	var got []string
	for _, e := range list {
		got = append(got, e.Id)
	}
	if err != nil || !slices.Equal(got, []string{"ex_2", "ex_1"}) {
		t.Errorf("got %v, %v", got, err)
	}
}

// skerry status lists these states, and an agent may have millions of finished records.
func TestListOfOpenExecutionsReadsNoFinishedRecord(t *testing.T) {
	j := openTest(t, t.TempDir())
	for state, want := range map[string]string{
		"queued": "executions_open (id<?)", "running": "executions_open (id<?)",
		"": "executions_agent (agent=? AND id<?)", "completed": "executions_agent (agent=? AND id<?)", // a later page skips the earlier ones
	} {
		plan, err := query(t.Context(), j, planStep, "EXPLAIN QUERY PLAN "+listOfAgent(state), "a", state, "~", 50)
		if err != nil || len(plan) != 1 || !strings.HasSuffix(plan[0], want) {
			t.Errorf("%q: %q, %v", state, plan, err)
		}
	}
}

func planStep(row scanner) (detail string, err error) {
	err = row.Scan(new(int), new(int), new(int), &detail)
	return detail, err
}
