package envmgr

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
)

// holdStep makes the step that installs a package wait until the result is called.
func (b *bed) holdStep(name string) (release func()) {
	held := make(chan struct{})
	b.worker.mu.Lock()
	defer b.worker.mu.Unlock()
	b.hold[name] = held
	return func() { close(held) }
}

// restart replaces the closed service with one that uses records.
func (b *bed) restart(records Records) {
	b.t.Helper()
	b.Service = New(b.cfg, records, b.memory, b.worker, b.log)
	b.t.Cleanup(b.Close)
	if err := b.Recover(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
}

// wantChain checks that both changes succeed, and that the second builds on the first.
func (b *bed) wantChain(first, second Revision) {
	b.t.Helper()
	first, second = b.ended(first), b.ended(second)
	if first.State != Ready || second.State != Ready || second.Parent != first.ID {
		b.t.Fatalf("%s is %s, and %s is %s with parent %s", first.ID, first.State, second.ID, second.State, second.Parent)
	}
}

func TestAWaitingChangeDoesNotStartDuringClose(t *testing.T) {
	for range 20 {
		b := newBed(t, nil)
		env := b.made("one")
		release := b.holdStep("a")
		first, second := b.install(env.ID, "a"), b.install(env.ID, "b")
		// A context cancels its children one by one. More children put time between the two changes.
		for range 5000 {
			_, cancel := context.WithCancel(b.ctx)
			t.Cleanup(cancel)
		}
		b.Close()
		release()
		b.restart(b.memory)
		b.wantChain(first, second)
	}
}

// fullOnce fails the first attempt to record a ready revision.
type fullOnce struct {
	Records
	failed atomic.Bool
}

func (f *fullOnce) Save(ctx context.Context, env *Environment, revisions ...*Revision) error {
	if len(revisions) > 0 && revisions[0].State == Ready && !f.failed.Swap(true) {
		return syscall.ENOSPC
	}
	return f.Records.Save(ctx, env, revisions...)
}

func TestAChangeKeepsItsTurnUntilItsEndIsRecorded(t *testing.T) {
	b := newBed(t, nil)
	env := b.made("one")
	b.Close()
	records := &fullOnce{Records: b.memory}
	b.restart(records)
	release := b.holdStep("a")
	first, second := b.install(env.ID, "a"), b.install(env.ID, "b")
	release()
	b.wantChain(first, second)
	if !records.failed.Load() {
		t.Error("no write failed")
	}
}
