package envmgr

import (
	"errors"
	"testing"
	"time"
)

// What a manager made is changed by it alone, but pip's packages may lie above conda's.
func TestWhoChangesWhat(t *testing.T) {
	for pair, legal := range map[[2]string]bool{{"pip", "pip"}: true, {"pip", "uv"}: true, {"uv", "pip"}: true, {"pip", "conda"}: true, {"uv", "conda"}: true, {"cran", "cran"}: true, {"conda", "conda"}: true, {"cran", "conda"}: true,
		{"conda", "pip"}: false, {"conda", "uv"}: false, {"conda", "cran"}: false, {"pip", "cran"}: false} {
		if mayChange(pair[0], pair[1]) != legal {
			t.Errorf("%s over %s", pair[0], pair[1])
		}
	}
	b := newBed(t, nil)
	lock := func(layers ...string) *Lock {
		l := &Lock{Format: LockFormat, Language: Python}
		for _, m := range layers {
			l.Layers = append(l.Layers, Layer{Manager: m})
		}
		return l
	}
	if _, _, err := b.Create(t.Context(), owner, CreateRequest{Name: "a", Lock: lock("m", "pip")}); reason(err) != NoManager {
		t.Errorf("a layer without its manager: %v", err)
	}
	if _, err := ParseLock([]byte(`{"format":1,"language":"python","layers":[{"manager":"conda"},{"manager":"pip"},{"manager":"pip"}]}`)); reason(err) != Invalid {
		t.Errorf("two layers of one manager: %v", err)
	}
}

type otherManager struct{ plainManager }

func (otherManager) Name() string { return "other" }

// A lock of another language or manager would leave an environment empty.
func TestRebuildFromLockOfAnotherKind(t *testing.T) {
	b := newBed(t, func(c *Config) { c.Managers = append(c.Managers, otherManager{}) })
	env := b.made("a")
	for name, c := range map[string]struct {
		lock  Lock
		field string
	}{
		"language": {Lock{Language: R, Layers: []Layer{{Manager: "m"}}}, "lock.language"},
		"manager":  {Lock{Language: Python, Layers: []Layer{{Manager: "other"}}}, "lock.layers[0].manager"},
		"its own":  {Lock{Language: Python, Layers: []Layer{{Manager: "m"}}}, ""},
		"empty":    {Lock{Language: Python}, ""},
	} {
		_, _, err := b.Change(t.Context(), owner, ChangeRequest{Environment: env.ID, Operation: OpRebuild, Lock: &c.lock})
		var refused *Error
		if errors.As(err, &refused) != (c.field != "") || refused != nil && refused.Field != c.field {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (Lock{Language: Python, Layers: []Layer{{Manager: "pip"}}}).fits(Environment{Language: Python, Manager: "uv"}); err != nil {
		t.Errorf("what uv installed: %v", err)
	}
}

// The manager that was asked for is not exchanged for another in silence.
func TestManagerOfWhatGoesOn(t *testing.T) {
	b := newBed(t, func(c *Config) { c.Managers = append(c.Managers, otherManager{}) })
	env := b.made("a")
	for name, req := range map[string]CreateRequest{"base": {Base: env.ID}, "lock": {Lock: &Lock{Language: Python, Layers: []Layer{{Manager: "m"}}}}} {
		req.Name, req.Manager = name, "other"
		if _, _, err := b.Create(t.Context(), owner, req); reason(err) != Invalid {
			t.Errorf("%s: %v", name, err)
		}
		req.Manager = "m"
		if _, _, err := b.Create(t.Context(), owner, req); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, req := range []CreateRequest{{Name: "c", Base: env.ID, Channels: []string{"c"}}, {Name: "i", Base: env.ID, IndexURL: "https://index.example/simple"}} {
		if _, _, err := b.Create(t.Context(), owner, req); reason(err) != Invalid {
			t.Errorf("a source for a base: %v", err)
		}
	}
	if m, err := goesOn("uv", "pip"); m != "uv" || err != nil {
		t.Errorf("uv after pip: %q %v", m, err)
	}
}

// What is begun while old revisions are collected is none of them.
func TestCollectingLeavesWhatBegins(t *testing.T) {
	b := newBed(t, nil)
	hold := make(chan struct{})
	b.hold["create"] = hold
	var rev Revision
	b.listing = func() {
		b.listing = nil
		var err error
		if _, rev, err = b.Create(t.Context(), owner, CreateRequest{Name: "new", Language: Python}); err != nil {
			t.Error(err)
		}
		for dirs := 0; dirs == 0; time.Sleep(time.Millisecond) { // until its directory is there
			dirs, _ = b.has()
		}
	}
	if err := b.Collect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if dirs, _ := b.has(); dirs != 1 {
		t.Error("the directory of a change under way was removed")
	}
	close(hold)
	if r := b.ended(rev); r.State != Ready {
		t.Errorf("%+v", r)
	}
}
