package envmgr

import (
	"strings"
	"testing"

	"skerry.internal/internal/format/depfile"
)

// createFrom builds an environment from a conda file. The build fails if the first package is "absent".
func createFrom(t *testing.T, text string) (Environment, Revision) {
	t.Helper()
	b := newBed(t, func(c *Config) { c.Managers = []Manager{layerManager{name: "conda"}} })
	b.fail["absent=1=h0"] = true
	f, err := depfile.Parse("f", func(string) ([]byte, error) { return []byte(text), nil })
	if err != nil {
		t.Fatal(err)
	}
	env, rev, err := b.Create(t.Context(), owner, CreateRequest{Name: "e", File: f})
	if err != nil {
		t.Fatal(err)
	}
	return env, b.ended(rev)
}

func TestPixiVariablesExtendThoseOfThePackages(t *testing.T) {
	env, rev := createFrom(t, "[workspace]\nchannels = []\n[dependencies]\na = '*'\n[activation.env]\n"+
		"DATA = '$CONDA_PREFIX/share'\nPATH = '$PIXI_PROJECT_ROOT/bin:$PATH'\nCFLAGS = '$CFLAGS -g'\nSKERRY_X = '$DATA'")
	v := CommandVariables(env, rev)
	if v["DATA"] != "/opt/env/share" || v["PATH"] != "/workspace/bin:"+commandPath || v["PIXI_PROJECT_ROOT"] != "/workspace" || v["SKERRY_X"] != "" {
		t.Errorf("%q", v)
	}
	rev.Variables = map[string]string{"CFLAGS": "-O2", "PATH": "/opt/env/bin:/opt/env/go"}
	if err := rev.activate(env); err != nil {
		t.Fatal(err)
	}
	if v := CommandVariables(env, rev); v["CFLAGS"] != "-O2 -g" || v["PATH"] != "/workspace/bin:/opt/env/bin:/opt/env/go" {
		t.Errorf("%q", v)
	}
}

func TestFailedExportOfMacOSNamesThePlatform(t *testing.T) {
	for prefix, want := range map[string]bool{"/Users/a/envs/e": true, "/home/a/envs/e": false} {
		_, rev := createFrom(t, "dependencies: [absent=1=h0]\nprefix: "+prefix)
		if rev.Failure == nil || strings.Contains(rev.Failure.Remedy, "from macOS, but this runner is linux-") != want {
			t.Errorf("%s: %+v", prefix, rev.Failure)
		}
	}
}

func TestRenvIsOffOnlyWhereTheEnvironmentHasRPackages(t *testing.T) {
	for p, want := range map[Package]string{
		{Manager: "cran", Name: "lme4"}: "FALSE", {Manager: "conda", Name: "r-lme4"}: "FALSE",
		{Manager: "conda", Name: "r-base"}: "", {Manager: "pip", Name: "r-x"}: "",
	} {
		if got := CommandVariables(Environment{}, Revision{Packages: []Package{p}})["RENV_CONFIG_AUTOLOADER_ENABLED"]; got != want {
			t.Errorf("%s: %q", p.Name, got)
		}
	}
}
