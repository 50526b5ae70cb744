package rlang

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/rtest"
	"skerry.internal/internal/testkit/tooltest"
)

//skerry:test needs=r,renv
func TestProfileOfRenvLeavesTheEnvironmentsLibrary(t *testing.T) {
	rtest.Require(t)
	tooltest.Require(t, "renv")
	script, err := os.ReadFile(renvLibrary + "/renv/resources/activate.R")
	if err != nil {
		t.Fatal(err)
	}
	activate := strings.NewReplacer("..version..", `"1.1.5"`, "..sha..", "NULL").Replace(string(script))
	// The script calls bootstrap() to download renv. Here it fails instead, so the test cannot connect anywhere.
	const download = "  bootstrap <- function(version, library) {"
	if !strings.Contains(activate, download) {
		t.Fatal("activate.R has no bootstrap function")
	}
	activate = strings.Replace(activate, download, download+` stop("renv would be downloaded")`, 1)
	const profile = `source("renv/activate.R")`
	project := t.TempDir()
	if err := os.Mkdir(project+"/renv", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{".Rprofile": profile + "\n", "renv/activate.R": activate} {
		if err := os.WriteFile(filepath.Join(project, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	variables := envmgr.CommandVariables(envmgr.Environment{Language: envmgr.R}, envmgr.Revision{Packages: []envmgr.Package{{Manager: "cran", Name: "renv"}}})
	variables["R_LIBS"] = renvLibrary
	for _, home := range []string{t.TempDir(), project} { // in the second, the project's profile is the user's too
		cmd := exec.CommandContext(t.Context(), rtest.Program, "-s", "-e", `cat(.libPaths()[1], format(packageVersion("renv")))`)
		cmd.Dir, cmd.Env = project, []string{"PATH=/usr/bin:/bin", "HOME=" + home}
		for name, value := range variables {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), renvLibrary+" 1.1.5") {
			t.Errorf("%v: %.500s", err, out)
		}
	}
}
