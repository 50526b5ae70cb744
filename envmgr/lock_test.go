package envmgr

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

func sample() (Environment, Revision) {
	env := Environment{ID: "env_1", Name: "science", Language: Python, Manager: "conda"}
	rev := Revision{ID: "rev_1", State: Ready, Platform: Platform{OS: "linux", Arch: "x86_64"}, Packages: []Package{
		{Manager: "conda", Name: "python", Version: "3.11.2", Build: "h1_0", URL: "https://c.example/linux-64/python-3.11.2-h1_0.conda", SHA256: strings.Repeat("a", 64)},
		{Manager: "pip", Name: "attrs", Version: "1.0", Source: "https://i.example/simple", SHA256: strings.Repeat("b", 64), Requested: true}}}
	return env, rev
}

func TestLocksRoundTrip(t *testing.T) {
	lock := LockOf(sample())
	b, err := lock.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := ParseLock(b)
	if err != nil || !reflect.DeepEqual(*got, lock) {
		t.Errorf("%+v %v", got, err)
	}
	if len(lock.Layers) != 2 || lock.Layers[0].Manager != "conda" { // pip's lie over conda's
		t.Errorf("layers %+v", lock.Layers)
	}
	for name, c := range map[string]struct{ text, field string }{
		"empty": {"", "lock"}, "no JSON": {"numpy==1", "lock"}, "list": {"[]", "lock"}, "unknown key": {`{"format":1,"language":"python","x":1}`, "lock"},
		"format": {`{"format":2,"language":"python"}`, "lock.format"}, "language": {`{"format":1,"language":"perl"}`, "lock.language"},
		"manager": {`{"format":1,"language":"python","layers":[{"manager":"apt"}]}`, "lock.layers[0].manager"}, "more": {string(b) + "{}", "lock"},
		"large": {strings.Repeat(" ", MaxLock+1), "lock"}, "many": {`{"format":1,"language":"r","layers":[{"manager":"cran","packages":[` + strings.Repeat(`{},`, MaxLockPackages) + `{}]}]}`, "lock.layers"},
	} {
		if _, err := ParseLock([]byte(c.text)); err == nil || !strings.HasPrefix(err.Error(), c.field+": ") {
			t.Errorf("%s: %.200v", name, err)
		}
	}
}

func TestExports(t *testing.T) {
	env, rev := sample()
	for format, want := range map[string]string{FormatRequirements: "attrs==1.0\n", FormatExplicit: "@EXPLICIT\nhttps://c.example/linux-64/python-3.11.2-h1_0.conda#sha256:" + strings.Repeat("a", 64) + "\n"} {
		p := rev.Packages[map[string]int{FormatExplicit: 0, FormatRequirements: 1}[format]]
		if got, _, err := Export(Environment{Manager: p.Manager}, Revision{State: Ready, Packages: []Package{p}}, format); err != nil || string(got) != want {
			t.Errorf("%s: %q %v", format, got, err)
		}
	}
	if got, name, err := Export(env, rev, ""); err != nil || name != "skerry.lock.json" || !bytes.Contains(got, []byte(`"format": 1`)) {
		t.Errorf("%s %v", name, err)
	}
	for _, format := range []string{FormatRenv, "x"} {
		if _, _, err := Export(env, rev, format); reason(err) != Invalid {
			t.Errorf("%s: %v", format, err)
		}
	}
	rev.State = Failed
	if _, _, err := Export(env, rev, ""); reason(err) != NotReady {
		t.Errorf("of a failed one: %v", err)
	}
}

func TestDiff(t *testing.T) {
	_, a := sample()
	_, b := sample()
	b.Packages = []Package{b.Packages[0], {Manager: "pip", Name: "attrs", Version: "2.0"}, {Manager: "pip", Name: "zope", Version: "1"}}
	a.Packages = append(a.Packages, Package{Manager: "pip", Name: "gone", Version: "1"})
	var got []string
	for _, c := range Diff(a, b) {
		text := c.one().Name
		if c.Before != nil {
			text += " " + c.Before.Version
		}
		if c.After != nil {
			text += ">" + c.After.Version
		}
		got = append(got, text)
	}
	if s := strings.Join(got, ", "); s != "attrs 1.0>2.0, gone 1, zope>1" {
		t.Errorf("%s", s)
	}
}

// What is known of where a package came from stays with it while it stays the same.
func TestPackagesAreTraced(t *testing.T) {
	_, parent := sample()
	got := traced([]Package{{Manager: "pip", Name: "attrs", Version: "1.0"}, {Manager: "pip", Name: "new", Version: "2"}, {Manager: "conda", Name: "python", Version: "3.12", Build: "h2"}},
		[]Package{{Manager: "pip", Name: "new", Version: "2", URL: "u", SHA256: "s", Source: "i", Requested: true}, {Manager: "pip", Name: "new", Version: "1", URL: "wrong"}}, &parent)
	if got[0].Name != "python" || got[0].URL != "" || got[1].SHA256 != strings.Repeat("b", 64) || !got[1].Requested || got[2].URL != "u" || !got[2].Requested {
		t.Errorf("%+v", got)
	}
}
