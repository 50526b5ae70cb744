package envmgr

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func reason(err error) Reason {
	var e *Error
	if !errors.As(err, &e) {
		return ""
	}
	return e.Reason
}

// Changes of one environment come one after the other, in the order of the calls,
// at most so many; those of others do not wait for them.
func TestChangesQueue(t *testing.T) {
	b := newBed(t, nil)
	one, other := b.made("one"), b.made("other")
	hold := make(chan struct{})
	b.worker.mu.Lock()
	b.hold["a"] = hold
	b.worker.mu.Unlock()
	a, second, third := b.install(one.ID, "a"), b.install(one.ID, "b"), b.install(one.ID, "c")
	_, _, err := b.Change(t.Context(), owner, ChangeRequest{Environment: one.ID, Operation: OpInstall, Packages: []string{"d"}})
	if reason(err) != OverLimit || !strings.Contains(err.Error(), "environments.queue") {
		t.Errorf("a change over the bound: %v", err)
	}
	if r := b.ended(b.install(other.ID, "z")); r.State != Ready {
		t.Errorf("another environment waits: %+v", r)
	}
	for what, err := range map[string]error{"delete": b.Service.Delete(t.Context(), owner, one.ID), "rollback": func() error {
		_, err := b.Rollback(t.Context(), owner, one.ID, one.Head)
		return err
	}()} {
		if reason(err) != NotReady {
			t.Errorf("%s under a change: %v", what, err)
		}
	}
	close(hold)
	last := b.ended(third)
	if b.ended(a).State != Ready || b.ended(second).Parent != a.ID || last.Parent != second.ID {
		t.Errorf("parents: %s, %s", b.ended(second).Parent, last.Parent)
	}
	b.worker.mu.Lock()
	defer b.worker.mu.Unlock()
	if got := slices.DeleteFunc(b.order, func(s string) bool { return s == "create" || s == "z" }); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("began in the order %v", got)
	}
}

// Who is cancelled in the queue lets nobody overtake who runs.
func TestCancelInTheQueue(t *testing.T) {
	b := newBed(t, nil)
	env := b.made("one")
	hold := make(chan struct{})
	b.worker.mu.Lock()
	b.hold["a"] = hold
	b.worker.mu.Unlock()
	a, second, third := b.install(env.ID, "a"), b.install(env.ID, "b"), b.install(env.ID, "c")
	if err := b.Cancel(t.Context(), Caller{Agent: "eve"}, second.ID); reason(err) != NotFound {
		t.Errorf("another agent cancels: %v", err)
	}
	if err := b.Cancel(t.Context(), owner, second.ID); err != nil {
		t.Fatal(err)
	}
	if r := b.ended(second); r.State != Cancelled {
		t.Errorf("%+v", r)
	}
	if _, r, err := b.Service.Revision(t.Context(), owner, third.ID); err != nil || !r.Started.IsZero() {
		t.Errorf("the third began beside the first: %+v %v", r, err)
	}
	close(hold)
	if r := b.ended(third); r.State != Ready || r.Parent != b.ended(a).ID {
		t.Errorf("%+v", r)
	}
}

// A key makes one revision, whatever it is repeated with.
func TestKeys(t *testing.T) {
	b := newBed(t, nil)
	req := CreateRequest{Name: "one", Language: Python, Key: "k"}
	env, first, err := b.Create(t.Context(), owner, req)
	if err != nil {
		t.Fatal(err)
	}
	b.ended(first)
	if again, rev, err := b.Create(t.Context(), owner, req); err != nil || again.ID != env.ID || rev.ID != first.ID {
		t.Errorf("%+v %+v %v", again, rev, err)
	}
	req.Name = "two"
	if _, _, err := b.Create(t.Context(), owner, req); reason(err) != KeyReused {
		t.Errorf("another request: %v", err)
	}
	if _, _, err := b.Change(t.Context(), owner, ChangeRequest{Environment: env.ID, Operation: OpInstall, Packages: []string{"x"}, Key: "k"}); reason(err) != KeyReused {
		t.Errorf("another call: %v", err)
	}
	if _, _, err := b.Create(t.Context(), Caller{Agent: "eve"}, CreateRequest{Name: "hers", Language: Python, Key: "k"}); err != nil {
		t.Errorf("another agent's key: %v", err)
	}
	if !b.Known(t.Context(), "ada", "k") || b.Known(t.Context(), "ada", "") || b.Known(t.Context(), "ada", "other") {
		t.Error("known keys")
	}
}

func TestNamesAndCounts(t *testing.T) {
	b := newBed(t, nil)
	b.made("Science 1")
	if _, _, err := b.Create(t.Context(), owner, CreateRequest{Name: "sCIENCE 1", Language: Python}); reason(err) != NameTaken {
		t.Errorf("the name in another case: %v", err)
	}
	b.worker.mu.Lock()
	b.fail["create"] = true
	b.worker.mu.Unlock()
	_, rev, err := b.Create(t.Context(), owner, CreateRequest{Name: "fails", Language: Python})
	if err != nil {
		t.Fatal(err)
	}
	failed := b.ended(rev)
	if failed.State != Failed || !strings.Contains(failed.Failure.Detail, "it is broken") {
		t.Fatalf("%+v", failed.Failure)
	}
	if _, _, err := b.Change(t.Context(), owner, ChangeRequest{Environment: failed.Environment, Operation: OpInstall, Packages: []string{"x"}}); reason(err) != NotReady {
		t.Errorf("a change of one that never was: %v", err)
	}
	b.worker.mu.Lock()
	b.fail["create"] = false
	b.worker.mu.Unlock()
	b.made("fails") // a retry works
	b.made("third")
	if _, _, err := b.Create(t.Context(), owner, CreateRequest{Name: "fourth", Language: Python}); reason(err) != OverLimit || !strings.Contains(err.Error(), "per_agent") {
		t.Errorf("one more than there may be: %v", err)
	}
	for _, name := range []string{"", " x", "x ", "x.", "-x", ".x", "x/y", "x\ny", "ä", strings.Repeat("a", MaxName+1), "x\x00", "_x"} {
		if _, _, err := b.Create(t.Context(), Caller{Agent: "eve"}, CreateRequest{Name: name, Language: Python}); err == nil || !strings.HasPrefix(err.Error(), "name: ") {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, c := range []CreateRequest{{Name: "x", Language: "perl"}, {Name: "x"}, {Name: "x", Language: R}, {Name: "x", Language: Python, Manager: "apt"},
		{Name: "x", Language: Python, Python: "2.7"}, {Name: "x", Language: Python, Python: "3.11; x"}, {Name: "x", Python: "3.11", Lock: &Lock{Language: Python}}, {Name: "x", Base: "env_none"}, {Name: "x", Language: Python, Channels: []string{"-c"}}} {
		if _, _, err := b.Create(t.Context(), Caller{Agent: "eve"}, c); reason(err) == "" {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// Who waits for a change does not wait until large old directories are removed, and
// may go back meanwhile.
func TestRemovalHoldsUpNobody(t *testing.T) {
	b := newBed(t, nil)
	env := b.made("one")
	first := b.ended(b.install(env.ID, "a"))
	b.memory.hiding.Lock()
	defer b.memory.hiding.Unlock()
	b.ended(b.install(env.ID, "b"))
	b.ended(b.install(env.ID, "c"))
	back, err := b.Rollback(t.Context(), owner, env.ID, first.ID)
	if err != nil || back.Head != first.ID {
		t.Errorf("%+v %v", back, err)
	}
}

// Old revisions go, pinned ones and the head stay; what is in use goes later.
func TestRevisionsAreTrimmed(t *testing.T) {
	b := newBed(t, nil)
	env := b.made("one")
	var revs []Revision
	for _, p := range []string{"a", "b", "c", "d", "e"} {
		revs = append(revs, b.ended(b.install(env.ID, p)))
		if p == "a" {
			if _, err := b.Pin(t.Context(), owner, revs[0].ID, true); err != nil {
				t.Fatal(err)
			}
		}
		if p == "b" {
			b.memory.mu.Lock()
			b.busy[revs[1].ID] = true
			b.memory.mu.Unlock()
		}
	}
	if err := b.Collect(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, left, err := b.History(t.Context(), owner, env.ID)
	var names []string
	for _, r := range left {
		names = append(names, r.Packages[0].Name)
	}
	if err != nil || strings.Join(names, " ") != "e d c a" {
		t.Errorf("left %v %v", names, err)
	}
	if dirs, trees := b.has(); dirs != 2 || trees != 5 { // the head and the one in use; that one's tree too
		t.Errorf("%d directories, %d trees", dirs, trees)
	}
	b.memory.mu.Lock()
	clear(b.busy)
	b.memory.mu.Unlock()
	if err := b.Collect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if dirs, trees := b.has(); dirs != 1 || trees != 4 {
		t.Errorf("then %d directories, %d trees", dirs, trees)
	}
	back, err := b.Rollback(t.Context(), owner, env.ID, revs[0].ID)
	if err != nil || back.Head != revs[0].ID || back.Moves[len(back.Moves)-1].Operation != OpRollback {
		t.Errorf("%+v %v", back, err)
	}
	if _, err := b.Rollback(t.Context(), owner, env.ID, revs[1].ID); reason(err) != NotFound {
		t.Errorf("back to one that is gone: %v", err)
	}
	if err := b.Service.Delete(t.Context(), owner, env.ID); err != nil {
		t.Fatal(err)
	}
	if dirs, trees := b.has(); dirs+trees != 0 {
		t.Errorf("%d directories, %d trees after the end", dirs, trees)
	}
}

// A service that closes leaves its changes to the next, which goes through them
// again in their order.
func TestChangesOutliveTheService(t *testing.T) {
	b := newBed(t, nil)
	env := b.made("one")
	b.worker.mu.Lock()
	b.hold["a"] = make(chan struct{})
	b.worker.mu.Unlock()
	first, second := b.install(env.ID, "a"), b.install(env.ID, "b")
	b.Close()
	if _, _, err := b.Change(t.Context(), owner, ChangeRequest{Environment: env.ID, Operation: OpInstall, Packages: []string{"x"}}); err == nil {
		t.Error("a change after the end")
	}
	b.worker.mu.Lock()
	delete(b.hold, "a")
	b.worker.mu.Unlock()
	next := New(b.cfg, b.memory, b.memory, b.worker, b.log)
	t.Cleanup(next.Close)
	if err := next.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.Service = next
	if r := b.ended(second); r.State != Ready || r.Parent != first.ID || b.ended(first).State != Ready {
		t.Errorf("%+v", r)
	}
}

// fetcher brings nothing, or fails.
type fetcher struct{ err error }

func (f *fetcher) Fetch(context.Context, Revision) (int64, string, error) { return 7, "direct", f.err }

// What comes from another runner is checked before and after it comes.
func TestShipments(t *testing.T) {
	f := &fetcher{}
	b := newBed(t, func(c *Config) { c.Fetcher = f })
	arch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	ship := func() Shipment {
		return Shipment{From: "rev_far", Origin: "env_far", Tree: "tree", Manager: "m", Language: Python, Name: "from afar", Packages: []Package{{Manager: "m", Name: "create", Version: "1", URL: "u"}},
			Platform: Platform{OS: "linux", Arch: arch}, Source: []byte("a grant")}
	}
	for name, c := range map[string]struct {
		change func(*Shipment)
		reason Reason
	}{
		"another machine":     {func(s *Shipment) { s.Platform.Arch = "riscv64" }, Incompatible},
		"no such interpreter": {func(s *Shipment) { s.Platform.Interpreter = "/usr/bin/no-such-python" }, Incompatible},
		"a path of the host":  {func(s *Shipment) { s.Platform.Interpreter = "/etc/passwd" }, Incompatible},
		"a way out":           {func(s *Shipment) { s.Platform.Interpreter = "/usr/../bin/sh" }, Incompatible},
		"no tree":             {func(s *Shipment) { s.Tree = "" }, Invalid},
		"a hostile record":    {func(s *Shipment) { s.Packages[0].Name = "a\x1b" }, Invalid},
		"a bad name":          {func(s *Shipment) { s.Name = "../x" }, Invalid},
		"another language":    {func(s *Shipment) { s.Language, s.Manager = R, "cran" }, Invalid},
	} {
		s := ship()
		c.change(&s)
		if _, _, err := b.Adopt(t.Context(), owner, s, "", ""); reason(err) != c.reason {
			t.Errorf("%s: %v", name, err)
		}
	}
	env, rev, err := b.Adopt(t.Context(), owner, ship(), "", "key")
	if err != nil {
		t.Fatal(err)
	}
	r := b.ended(rev)
	if r.State != Ready || r.Change.Ship.Source != nil || r.Change.Ship.Moved != 7 || r.Packages[0].URL != "u" || env.Origin != "env_far" || env.Name != "from afar" {
		t.Errorf("%+v %+v", env, r)
	}
	again := ship()
	again.Source = []byte("another grant")
	if _, same, err := b.Adopt(t.Context(), owner, again, "", "key"); err != nil || same.ID != rev.ID {
		t.Errorf("the same key: %v %v", same.ID, err)
	}
	next, rev, err := b.Adopt(t.Context(), owner, ship(), "", "")
	if err != nil || next.ID != env.ID || b.ended(rev).Number != 2 {
		t.Errorf("again: %+v %v", next, err)
	}
	// What is not found here fails, and so does what does not come.
	odd := ship()
	odd.Packages = append(odd.Packages, Package{Manager: "m", Name: "lost", Version: "1"})
	_, rev, err = b.Adopt(t.Context(), owner, odd, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if r := b.ended(rev); r.State != Failed || r.Failure.Reason != CheckFailed || !strings.Contains(r.Failure.Detail, "lost 1") {
		t.Errorf("%+v", r.Failure)
	}
	f.err = Refuse(StepFailed, "", "ship it again", "the way is cut")
	_, rev, err = b.Adopt(t.Context(), owner, ship(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	if r := b.ended(rev); r.State != Failed || !strings.Contains(r.Failure.Detail, "the way is cut") {
		t.Errorf("%+v", r.Failure)
	}
	if _, _, err := b.Adopt(t.Context(), Caller{Agent: "eve"}, ship(), "hers", ""); err != nil {
		t.Errorf("another agent's: %v", err)
	}
	if e, err := b.memory.Environment(t.Context(), env.ID); err != nil || e.Head == "" || e.Revisions != 4 {
		t.Errorf("%+v %v", e, err)
	}
}

func TestABranchKeepsAllItsRevisions(t *testing.T) {
	visitors := map[string]int{owner.Agent: 10}
	b := newBed(t, func(c *Config) {
		c.KeepRevisionsOf = func(context.Context) (map[string]int, error) { return visitors, nil }
	})
	env := b.made("one")
	for _, p := range []string{"a", "b", "c", "d"} {
		b.ended(b.install(env.ID, p))
	}
	if err := b.Retire(t.Context(), owner.Agent, "ws@1"); err != nil {
		t.Fatal(err)
	}
	b.edit.Lock()
	visitors = nil
	b.edit.Unlock()
	if err := b.Collect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left, err := b.records.Revisions(t.Context(), env.ID); err != nil || len(left) != 5 {
		t.Errorf("%d of 5 revisions are left: %v", len(left), err)
	}
}
