package agents

import (
	"fmt"
	"log/slog"
	"testing"

	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
)

func TestRegistryLimits(t *testing.T) {
	dir := suitetest.MemoryDir(t)
	r := openRegistry(dir, slog.Default())
	for i := range maxRemembered + 1 {
		s := session{Key: fmt.Sprint(i)}
		next := newTask(toolkit.Call{}, s, "work")
		if i > 0 && i <= maxRemembered+1-maxUnfinished {
			next.Status = completed
		}
		if err := r.add(&s, &next); err != nil {
			t.Fatal(i, err)
		}
	}
	s := session{Key: "refused"}
	if err := r.add(&s, new(newTask(toolkit.Call{}, s, "work"))); problem.Of(err).GetReason() != problem.LimitExceeded {
		t.Error(err)
	}
	r = openRegistry(dir, slog.Default())
	unfinished := r.findTasks(isRunning)
	if len(r.tasks) != 1000 || len(r.sessions) != 1000 || len(unfinished) != 64 || r.findSessions(func(s *session) bool { return s.Key == "1" || s.Key == "refused" }) != nil {
		t.Fatalf("%d tasks, %d unfinished, %d sessions", len(r.tasks), len(unfinished), len(r.sessions))
	}
	if listed := newest(r.tasks, func(t *task) any { return t.AgentKey }); len(listed) != 100 || listed[0] != "1000" {
		t.Errorf("listed %v", listed)
	}
	for i, running := range unfinished {
		if err := r.claimSlot(&running); err != nil || running.Slot != i+1 {
			t.Errorf("slot %d, %v", running.Slot, err)
		}
	}
}
