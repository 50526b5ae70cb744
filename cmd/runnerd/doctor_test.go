package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/runnerd"
	"skerry.internal/sandbox/sandboxtest"
)

//skerry:test slow
func TestDoctorChecksWhatTheDaemonWouldUse(t *testing.T) {
	sandboxtest.RequireBwrap(t)
	dir := t.TempDir()
	shim, err := sandboxtest.Build(dir)
	if err != nil {
		t.Fatal(err)
	}
	file, link := filepath.Join(dir, "runnerd.yaml"), filepath.Join(dir, "link")
	text := fmt.Sprintf("sandbox: {shim: %q, read_only: [%q], containerd: {address: /no/such/socket}}", shim, link+"/")
	if err := errors.Join(os.Symlink("/usr/share", link), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		variable, value string
		args            []string
		want            string
		reports         int
		fails           bool
	}{
		"configured": {want: "configured backend, bubblewrap", reports: 1},
		"all":        {args: []string{"--all"}, want: "MISSING containerd", reports: 2},
		"fallback":   {variable: "SANDBOX_BACKENDS", value: "containerd,bubblewrap", want: "configured backend, bubblewrap", reports: 2},
		"variable":   {variable: "SANDBOX_BWRAP", value: "/no/bwrap", want: "/no/bwrap", reports: 1, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.variable != "" {
				t.Setenv(runnerd.EnvPrefix+c.variable, c.value)
			}
			var out strings.Builder
			cmd := command()
			cmd.SetOut(&out)
			cmd.SetArgs(append([]string{"doctor", "--config", file}, c.args...))
			err := cmd.ExecuteContext(t.Context())
			if got := out.String(); (err != nil) != c.fails || !strings.Contains(got, c.want) || strings.Count(got, "backend: ") != c.reports {
				t.Errorf("%v\n%s", err, got)
			}
		})
	}
}
