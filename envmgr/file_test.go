package envmgr

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/format/depfile"
)

// layerManager accepts all packages, and all sources but "forbidden".
type layerManager struct {
	plainManager
	name string
}

func (m layerManager) Name() string        { return m.name }
func (layerManager) Languages() []Language { return []Language{Python, R} }
func (layerManager) Check(_ string, packages []string, _ Operation) ([]string, error) {
	return packages, nil
}

func (m layerManager) Sources(_ context.Context, c Change) (Sources, error) {
	if c.IndexURL == "forbidden" || slices.Contains(c.Channels, "forbidden") {
		return Sources{}, Refuse(NotAllowed, "source", "", "is not allowed")
	}
	return Sources{Index: c.IndexURL, SiteHosts: []string{m.name}}, nil
}

func fromText(t *testing.T, text string) (Revision, error) {
	t.Helper()
	f, err := depfile.Parse("f", func(string) ([]byte, error) { return []byte(text), nil })
	if err != nil {
		t.Fatal(err)
	}
	s := &Service{cfg: Config{Managers: []Manager{layerManager{name: "pip"}, layerManager{name: "conda"}, layerManager{name: "cran"}}}}
	_, rev, err := s.newEnvironment(t.Context(), owner, CreateRequest{Name: "e", File: f})
	return rev, err
}

func TestFileWithTwoLayers(t *testing.T) {
	rev, err := fromText(t, "channels: [c, nodefaults]\ndependencies:\n- a\n- pip: [b, -i i, --extra-index-url x]")
	if err != nil {
		t.Fatal(err)
	}
	c := rev.Change
	if got := fmt.Sprint(rev.Manager, c.Packages, c.Channels, c.Sources.SiteHosts, c.Pip.Packages, c.Pip.IndexURL, c.Pip.Sources.ExtraIndexes); got != "conda[a] [c] [conda pip] [b]i[x]" {
		t.Error(got)
	}
}

func TestSourcePolicyAppliesToFiles(t *testing.T) {
	for _, text := range []string{"a\n-i forbidden", "a\n--extra-index-url forbidden", "channels:\n- forbidden", "dependencies:\n- pip: [a, -i forbidden]"} {
		if _, err := fromText(t, text); reason(err) != NotAllowed || !strings.HasPrefix(err.Error(), "f:2: ") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestFilesExceedTheLimitsOfArguments(t *testing.T) {
	line := "a==1" + strings.Repeat(" --hash=sha256:"+strings.Repeat("a", 64), 20) + "\n"
	if rev, err := fromText(t, strings.Repeat(line, 200)); err != nil || len(rev.Change.Packages) != 200 {
		t.Error(len(rev.Change.Packages), err)
	}
	if _, err := fromText(t, strings.Repeat("a\n", MaxLockPackages+1)); reason(err) != OverLimit {
		t.Error(err)
	}
}

func TestExportsAreCompleteOrRefused(t *testing.T) {
	conda := Package{Manager: "conda", Name: "python", Version: "3.11.2", Build: "0", URL: "https://c.example/conda-forge/noarch/python-3.11.2-0.conda"}
	other := Package{Manager: "conda", Name: "bwa", Version: "1", Build: "0", URL: "https://c.example/bio/noarch/bwa-1-0.conda"}
	pip := Package{Manager: "pip", Name: "six", Version: "1.7"}
	git := Package{Manager: "pip", Name: "x", Version: "1", Source: "git", URL: "git+https://g.example/x@abc"}
	for _, c := range []struct {
		packages   []Package
		fit, keeps string
	}{
		{[]Package{conda, other}, "lock or environment or explicit", "3.11.2 bio bwa"},
		{[]Package{conda, pip}, "lock or environment", "3.11.2 six 1.7"},
		{[]Package{pip, git}, "lock or requirements or environment", "six 1.7 " + git.URL},
		{[]Package{conda, {Manager: "pip", Name: "mine", Source: "workspace"}}, "lock", "mine"},
		{[]Package{{Manager: "cran", Name: "R6", Version: "2.5"}}, "lock or renv", "R6 2.5"},
	} {
		for _, format := range []string{FormatLock, FormatRequirements, FormatEnvironment, FormatExplicit, FormatRenv} {
			text, _, err := Export(Environment{Language: Python, Manager: c.packages[0].Manager}, Revision{State: Ready, Packages: c.packages}, format)
			if !strings.Contains(c.fit, format) {
				if e := new(Error); !errors.As(err, &e) || e.Remedy != "use "+c.fit {
					t.Errorf("%s as %s: %#v", c.keeps, format, err)
				}
				continue
			}
			rev, err := fromText(t, string(text))
			got := fmt.Sprint(rev.Change.Packages, rev.Change.Pip, rev.Change.Lock)
			for want := range strings.FieldsSeq(c.keeps) {
				if err != nil || !strings.Contains(got, want) {
					t.Errorf("%s lost %s: %s %v", format, want, got, err)
				}
			}
		}
	}
}

func TestPythonMatches(t *testing.T) {
	for specifier, want := range map[string]bool{">=3.9": true, ">= 3.9, <3.11": false, "~=3.10": true, "~=3.10.0": false, "==3.11.*": true, "==3.11": false,
		"!=3.11.*": false, ">3.11": true, "<=3.11": false, "<4": true, "^3.9": false} {
		if pythonMatches("3.11.2", specifier) != want {
			t.Errorf("%s: want %v", specifier, want)
		}
	}
}

// Stored idempotency keys have the hash of this form.
func TestRequestsKeepTheirHashedForm(t *testing.T) {
	const want = `[{"Name":"","Language":"","Manager":"","Base":"","Python":"","Lock":null,"Shared":false,"Channels":null,"IndexURL":"","Key":""},` +
		`{"Environment":"","Operation":"","Packages":null,"Manager":"","Channels":null,"IndexURL":"","Wheels":null,"SkipImport":false,"OnlyBinary":false,"Lock":null,"Key":""}]`
	if got, err := json.Marshal([]any{CreateRequest{}, ChangeRequest{}}); err != nil || string(got) != want {
		t.Errorf("%s %v", got, err)
	}
}
