package envmgr

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func specTexts(specs []Spec) string {
	var out []string
	for _, s := range specs {
		out = append(out, s.Text)
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func TestSpecsOfStoredRevisions(t *testing.T) {
	stored := func(id, parent string, op Operation, c Change, packages string) *Revision {
		r := &Revision{ID: id, Parent: parent, State: Ready, Operation: op, Manager: "conda", Change: c, Steps: []StepRecord{{}}}
		for p := range strings.FieldsSeq(packages) {
			name, version, _ := strings.Cut(p, "=")
			r.Packages = append(r.Packages, Package{Manager: "conda", Name: name, Version: version})
		}
		return r
	}
	for removed, want := range map[string]string{
		"":  "dateutil python[version='3.11.*'] six[version='>=1']",
		"1": "dateutil python six[version='>=1'] zlib",
	} {
		head := stored("4", "3", OpUninstall, Change{Packages: []string{"tqdm"}}, "python=3.11 zlib=1 dateutil=3 six=1")
		store := newMemory()
		err := store.Save(t.Context(), nil, head, stored("1", "", OpCreate, Change{Python: "3.11"}, "python=3.11 zlib=1"),
			stored("2", "1", OpInstall, Change{Packages: []string{"dateutil[version='<3']", "tqdm"}}, "python=3.11 zlib=1 dateutil=2 six=1 tqdm=4"),
			stored("3", "2", OpInstall, Change{Packages: []string{"six[version='>=1']"}}, "python=3.11 zlib=1 dateutil=3 six=1 tqdm=4"))
		if err != nil {
			t.Fatal(err)
		}
		delete(store.revs, removed)
		if got, err := New(Config{}, store, nil, nil, nil).recordedSpecs(t.Context(), Python, *head); err != nil || specTexts(got) != want {
			t.Errorf("without revision %q: %s, %v", removed, specTexts(got), err)
		}
	}
}

func TestSpecsAfterAChange(t *testing.T) {
	before := []Spec{newSpec("conda", "a"), newSpec("pip", "My_Lib<2")}
	lock := func(requested bool) *Lock {
		return &Lock{Layers: []Layer{{Manager: "pip", Packages: []Package{{Name: "x", Requested: requested}, {Name: "y"}}}}}
	}
	for want, rev := range map[string]Revision{
		"a my.lib==3":          {Manager: "uv", Change: Change{Packages: []string{"my.lib==3 --hash=sha256:00", "git+https://git.example/x"}}},
		"a my-lib":             {Manager: "pip", Change: Change{Wheels: []Wheel{{Name: "my_lib-3-py3-none-any.whl"}}}},
		"a":                    {Manager: "pip", Operation: OpUninstall, Change: Change{Packages: []string{"MY-LIB", "a"}}},
		"My_Lib<2 b forge::a":  {Manager: "conda", Change: Change{Packages: []string{"forge::a"}, Pip: &Change{Packages: []string{"b"}}}},
		"My_Lib<2 a":           {Manager: "conda", Operation: OpCreate, Parent: "base"},
		"python[version='>3']": {Manager: "conda", Operation: OpCreate, Change: Change{Packages: []string{"python[version='>3']"}}},
		"x":                    {Change: Change{Lock: lock(true)}},
		"x y":                  {Change: Change{Lock: lock(false)}},
		"z>1":                  {Change: Change{Ship: &Shipment{Specs: []Spec{newSpec("pip", "z>1")}}}},
	} {
		if got := specsAfter(before, Python, rev); specTexts(got) != want || !saneSpecs(got) {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
	if saneSpecs([]Spec{{Manager: "pip", Name: "x", Text: "x\n--pre"}}) {
		t.Error("a shipped spec may have a second line")
	}
}

func TestProjectIsNamedByItsStep(t *testing.T) {
	r := Revision{Manager: "pip", Specs: []Spec{newSpec("pip", "own<1"), newSpec("pip", "absent")},
		Packages: []Package{{Manager: "pip", Name: "own"}, {Manager: "pip", Name: "dependency", Requested: true}}}
	r.settleSpecs([]Package{{Manager: "pip", Name: "own", Source: "workspace", Requested: true}})
	if specTexts(r.Specs) != "own" || !r.Packages[0].Requested || r.Packages[1].Requested {
		t.Errorf("%+v %+v", r.Specs, r.Packages)
	}
}

func TestOtherManagersKeepVariablesAndChannels(t *testing.T) {
	rev, parent := Revision{Manager: "m"}, Revision{Variables: map[string]string{"A": "1"}, Channels: []string{"c"}}
	b := newBed(t, nil)
	if err := errors.Join(b.inherit(t.Context(), Environment{}, &rev, &parent), b.steps(t.Context(), &rev, &parent, []Step{{Name: "check"}})); err != nil || rev.Variables["A"] != "1" || len(rev.Channels) != 1 {
		t.Errorf("%+v, %v", rev, err)
	}
}
