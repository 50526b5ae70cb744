package envmgr

import (
	"errors"
	"strings"
	"testing"
)

func TestFailedCreateIsReportedOnUse(t *testing.T) {
	b := newBed(t, nil)
	setFailing := func(fails bool) {
		b.worker.mu.Lock()
		defer b.worker.mu.Unlock()
		b.fail["create"] = fails
	}
	setFailing(true)
	env, rev, err := b.Create(t.Context(), owner, CreateRequest{Name: "lab", Language: Python})
	if err != nil {
		t.Fatal(err)
	}
	failure := b.ended(rev).Failure
	_, _, used := b.Head(t.Context(), owner, env.ID)
	_, _, changed := b.Change(t.Context(), owner, ChangeRequest{Environment: env.ID, Operation: OpInstall, Packages: []string{"a"}})
	_, _, based := b.Create(t.Context(), owner, CreateRequest{Name: "other", Base: env.ID})
	for _, err := range []error{used, changed, based} {
		e, ok := errors.AsType[*Error](err)
		if !ok || e.Reason != NotReady || !strings.Contains(e.Message, failure.Detail) || !strings.HasSuffix(e.Remedy, "the same name replaces it") || strings.Contains(e.Remedy, "wait") {
			t.Errorf("%#v", err)
		}
	}
	setFailing(false)
	b.made("lab")
}
