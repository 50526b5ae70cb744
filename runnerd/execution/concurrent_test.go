package execution

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

func (b *bed) acceptAll(t *testing.T, concurrent ...bool) (all []string) {
	t.Helper()
	for n, c := range concurrent {
		id := ids.New(ids.Execution, 1, time.UnixMilli(int64(1000+n))).String()
		_, err := b.journal.Accept(t.Context(), journal.Accepted{Launch: fmt.Appendf(nil, `{"argv":["true"],"concurrent":%v}`, c),
			Record: &skerryv1.Execution{Id: id, Agent: "a", Workspace: b.w.ID, State: skerryv1.StateQueued, Times: &skerryv1.Times{}}})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, id)
	}
	return all
}

func TestI3RebootWithOverlappingExecutions(t *testing.T) {
	for _, crashAgain := range []bool{false, true} {
		b := newBed(t)
		all := b.acceptAll(t, true, false, false, true)
		if err := b.journal.SetMeta(t.Context(), map[string]string{"boot_id": "another"}); err != nil {
			t.Fatal(err)
		}
		if crashAgain { // the first daemon after the reboot records only the boot
			open, err := b.engine.unfinished(t.Context(), map[string]*workspace.Workspace{b.w.ID: b.w})
			if err := errors.Join(err, b.engine.markLost(t.Context(), open)); err != nil {
				t.Fatal(err)
			}
		}
		b.recover(t)
		for i, id := range all {
			if e, err := b.engine.AwaitEnd(t.Context(), "a", id); err != nil || (e.State == skerryv1.StateUnknown) != (i != 2) {
				t.Errorf("execution %d: %v, %v", i, e, err)
			}
		}
		if !slices.Equal(b.launcher.tried, all[2:3]) {
			t.Errorf("started %v, want only %s", b.launcher.tried, all[2])
		}
	}
}

func TestI1OneRepairCompletesAllOverlappingExecutions(t *testing.T) {
	b := newBed(t)
	all := b.acceptAll(t, true, true, true, false)
	if err := os.Rename(b.w.Tree(), b.w.Tree()+".away"); err != nil {
		t.Fatal(err)
	}
	b.recover(t)
	for b.w.Writable() == nil || len(b.w.Running.IDs()) < len(all) { // more than there are slots
		time.Sleep(time.Millisecond)
	}
	if err := errors.Join(os.Rename(b.w.Tree()+".away", b.w.Tree()), b.w.Repair(t.Context())); err != nil {
		t.Fatal(err)
	}
	for _, id := range all {
		if e, err := b.engine.AwaitEnd(t.Context(), "a", id); err != nil || e.Snapshot == nil || len(e.Overlapping) != 3 {
			t.Errorf("%v, %v", e, err)
		}
	}
}

func TestNoCommitComesBetweenAnEndAndItsRecord(t *testing.T) {
	b := newBed(t)
	locked := false
	b.engine.cfg.Step = func(step string) {
		if step == "recorded" {
			other := b.w.LockCommits()
			locked = other.Position() > 0
			other.Release()
		}
	}
	id := b.acceptAll(t, true)[0]
	b.recover(t)
	_, err := b.engine.AwaitEnd(t.Context(), "a", id)
	if b.engine.Close(); err != nil || !locked {
		t.Errorf("locked: %v, %v", locked, err)
	}
}
