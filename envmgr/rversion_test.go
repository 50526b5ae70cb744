package envmgr

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"skerry.internal/internal/format/depfile"
)

// oldR is cran on a host with R 4.2.2.
type oldR struct{ layerManager }

func (oldR) RVersion(context.Context) (string, error) { return "4.2.2", nil }

func TestWhichRBuildsRenvLock(t *testing.T) {
	cran, conda := oldR{layerManager{name: "cran"}}, layerManager{name: "conda"}
	for _, c := range []struct {
		r, manager, packages string
		managers             []Manager
		want                 string
	}{
		{"4.2.0", "", "", []Manager{cran, conda}, "cran []"},
		{"4.4.1", "", "", []Manager{cran, conda}, "conda [r-base=4.4] under []"},
		{"4.4.1", "bioconductor", "", []Manager{cran, conda}, "leave out the manager"},
		{"4.4.1", "", "bb", []Manager{cran, conda}, "conda [r-base=4.4] under [aa==1.0 bb]"},
		{"4.2.0", "conda", "zlib", []Manager{cran, conda}, "conda [zlib r-base=4.2] under []"},
		{"4.4.1", "", "", []Manager{cran}, "set the version of R in the file to 4.2.2"},
	} {
		f, err := depfile.Parse("renv.lock", func(string) ([]byte, error) {
			return fmt.Appendf(nil, `{"R": {"Version": %q}, "Packages": {"aa": {"Version": "1.0", "Source": "CRAN"}}}`, c.r), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		s := &Service{cfg: Config{Managers: c.managers}}
		env, rev, err := s.newEnvironment(t.Context(), owner, CreateRequest{Name: "e", File: f, Manager: c.manager, Packages: strings.Fields(c.packages)})
		got := fmt.Sprint(env.Manager, " ", rev.Change.Packages)
		if refused := new(Error); errors.As(err, &refused) {
			got = refused.Remedy
		} else if above := rev.Change.CRAN; above != nil {
			got += fmt.Sprint(" under ", above.Packages)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// A lock has no release of its own unless a file named one.
func TestLockAsksItsBioconductorRelease(t *testing.T) {
	lock := &Lock{Layers: []Layer{{"cran", []Package{{Source: "https://b.example/packages/3.15/workflows/src/contrib/Archive/aa"}, {Source: "https://c.example/src/contrib"}}}}}
	if c := forR(new(""), lock, nil); !c.Bioconductor || fmt.Sprint(c.BioconductorReleases) != "[3.15]" {
		t.Errorf("%+v", c)
	}
}

// A Python environment can have all three layers.
func TestStepsKeepTheLayersThatTheyDoNotList(t *testing.T) {
	before := []Package{{Manager: "conda"}, {Manager: "cran"}, {Manager: "pip"}}
	for layer, want := range map[string]string{"conda": "new ", "cran": "conda pip new ", "pip": "cran new "} {
		got := ""
		for _, p := range listedBy(layer, []Package{{Manager: "new"}}, before) {
			got += p.Manager + " "
		}
		if got != want {
			t.Errorf("%s: %q", layer, got)
		}
	}
}
