// Package tooltest lists the tools that only some tests need. A test names them in its
// declaration, such as //skerry:test needs=r,renv; see docs/develop/testing.md.
package tooltest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

// Dir contains the tools that are not the distribution's packages.
const Dir = "/opt/skerry-tools"

// DeclaredEnv names the variable in which deploy/testrun lists the declared tools,
// as words of the form TEST:TOOL.
const DeclaredEnv = "SKERRY_DECLARED_TOOLS"

// Files has each tool's files, by the name that deploy/scripts/setup.sh installs it under.
// An entry is a glob pattern, or the name of a program in PATH.
var Files = map[string][]string{
	"acl":        {"setfacl"},
	"apptainer":  {Dir + "/apptainer"},
	"chromium":   {"chromium"},
	"clients":    {Dir + "/clients", "node"},
	"debian":     {Dir + "/debian"},
	"docker":     {Dir + "/docker", Dir + "/docker-sdk"},
	"dockerd":    {Dir + "/dockerd"},
	"e2b":        {Dir + "/e2b"},
	"helm":       {Dir + "/helm"},
	"ipykernel":  {"/usr/lib/python3/dist-packages/ipykernel"},
	"irkernel":   {"/usr/share/jupyter/kernels/ir"},
	"mcp1":       {Dir + "/mcp1"},
	"micromamba": {Dir + "/micromamba"},
	"mkdocs":     {Dir + "/mkdocs"},
	"nginx":      {"/usr/sbin/nginx", "/usr/lib/nginx/modules/ngx_stream_module.so"},
	"old-bwrap":  {Dir + "/bubblewrap-debian11"},
	"packages":   {Dir + "/packages"},
	"python-dev": {"/usr/include/python3*/Python.h"},
	"python3.6":  {Dir + "/python3.6"},
	"python3.15": {Dir + "/python3.15"},
	"qemu":       {Dir + "/qemu-user", Dir + "/busybox-*"},
	"r":          {"/usr/bin/R", "/usr/bin/Rscript"},
	"rattler":    {Dir + "/rattler"},
	"renv":       {Dir + "/renv"},
	"slurm":      {"/usr/sbin/slurmctld", "/usr/sbin/slurmd", "/usr/sbin/munged", "/usr/bin/sbatch"},
	"snakemake":  {"/usr/bin/snakemake"},
	"sshd":       {"/usr/sbin/sshd", "ssh"},
	"tcsh":       {"tcsh"},
	"torch":      {Dir + "/torch"},
	"uv":         {Dir + "/uv"},
}

// Find returns the paths that match an entry of Files.
func Find(entry string) []string {
	if filepath.IsAbs(entry) {
		paths, _ := filepath.Glob(entry) // fails only for a malformed pattern
		return paths
	}
	path, err := exec.LookPath(entry)
	if err != nil {
		return nil
	}
	return []string{path}
}

// Require fails a test that has not declared the tools, even where they are installed.
// It treats a missing tool as suitetest.Require does.
func Require(t testing.TB, tools ...string) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	declared, checked := os.LookupEnv(DeclaredEnv)
	for _, tool := range tools {
		if Files[tool] == nil {
			t.Fatalf("%q is not in tooltest.Files", tool)
		}
		if checked && !slices.Contains(strings.Fields(declared), test+":"+tool) {
			t.Fatalf("%s uses %s without declaring it; add needs=%[2]s to the //skerry:test line above it", test, tool)
		}
		for _, entry := range Files[tool] {
			if len(Find(entry)) == 0 {
				suitetest.Require(t, tool, fmt.Errorf("%s is missing; run deploy/scripts/setup.sh %s", entry, tool))
			}
		}
	}
}
