package agents

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
)

func TestUnclaimedTaskSurvivesTheWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		restart := func() *registry { return openRegistry(dir, slog.New(slog.DiscardHandler)) }
		r := restart()
		for _, id := range []string{"claimed", "unclaimed"} {
			own := newTask(toolkit.Call{}, session{Key: id}, "")
			own.ID, own.Unclaimed = id, "call of "+id
			if err := r.add(nil, &own); err != nil {
				t.Fatal(err)
			}
			r.claim("claimed")
			own.Status = completed
			if err := r.update(&own); err != nil { // its copy still has the fingerprint
				t.Fatal(err)
			}
		}
		if _, ok := restart().takeOver("call of claimed"); ok {
			t.Error("a reported task was found again")
		}
		time.Sleep(taskTimeout + toolspec.RepeatWithin - time.Second)
		if found, _ := restart().takeOver("call of unclaimed"); found.ID != "unclaimed" {
			t.Errorf("found %q", found.ID)
		}
		time.Sleep(time.Second)
		if _, ok := restart().takeOver("call of unclaimed"); ok {
			t.Error("an old task was found")
		}
	})
}
