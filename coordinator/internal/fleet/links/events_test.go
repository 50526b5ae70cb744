package links

import (
	"fmt"
	"slices"
	"testing"

	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func TestEventsFollowTheLog(t *testing.T) {
	var events Events
	s, index := state.New(), uint64(0)
	s.WatchRunners(events.Changed)
	apply := func(commands ...*raftlogv1.Command) {
		var batch []state.Entry
		for _, c := range commands {
			if index++; c.Id == "" {
				c.Id = fmt.Sprint(index)
			}
			batch = append(batch, state.Entry{Index: index, Command: c})
		}
		s.Apply(batch)
	}
	register := func(version string) *raftlogv1.Command {
		return &raftlogv1.Command{Op: &raftlogv1.Command_RegisterRunner{RegisterRunner: &raftlogv1.RegisterRunner{Name: "a", Version: version}}}
	}
	set := func(to string) *raftlogv1.Command {
		return &raftlogv1.Command{Op: &raftlogv1.Command_SetRunnerState{SetRunnerState: &raftlogv1.SetRunnerState{Name: "a", State: to}}}
	}
	schedule := func(to string, drain *raftlogv1.Drain) *raftlogv1.Command {
		return &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleRunner{ScheduleRunner: &raftlogv1.ScheduleRunner{Name: "a", Schedule: to, Reason: "fan", Drain: drain}}}
	}
	down := set("down")
	apply(register(""), register("1.0"), set("up"), set("up"), down, register("1.1"), set("up"), down) // the second down is a repeat
	events.LaunchProblem(s.Read(), "a", "", "no bwrap")
	events.LaunchProblem(s.Read(), "a", "no bwrap", "no bwrap")
	events.LaunchProblem(s.Read(), "a", "no bwrap", "")
	apply(schedule("draining", nil), schedule("draining", &raftlogv1.Drain{Cancelled: 1}), schedule("drained", &raftlogv1.Drain{Detail: "none remain"}))
	var got []string
	for _, e := range slices.Backward(events.Of("a")) {
		got = append(got, e.Kind+":"+e.Message)
	}
	want := []string{"joined:", "up:", "down:", "version_changed:1.0 to 1.1", "up:", "launch_failing:no bwrap", "launch_recovered:", "draining:fan", "drained:none remain"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	for range maxEvents {
		apply(set("down"), set("up"))
	}
	if kept := events.Of("a"); len(kept) != maxEvents || kept[0].Kind != "up" {
		t.Errorf("kept %v", kept)
	}
	apply(&raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: "a", Force: true}}})
	events.Add(s.Read(), "a", "disconnected", "")
	if len(events.byRunner) > 0 {
		t.Errorf("a removed runner keeps %v", events.byRunner)
	}
}
