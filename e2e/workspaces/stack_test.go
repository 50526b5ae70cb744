//go:build stack

package workspaces

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

// These tests download real packages from the host's configured sources. They log
// the figures of docs/develop/benchmarks.md, and judge no time.

const (
	stackMicromamba   = "/opt/skerry-tools/micromamba/bin/micromamba"
	stackUV           = "/opt/skerry-tools/uv/bin/uv"
	stackFirstCommand = "; skerry sh --env stack 'python -c pass'"
	stackPlot         = `python -c 'import pandas, scipy.linalg; pandas.Series(scipy.linalg.eigvalsh([[2, 0], [0, 3]])).plot().figure.savefig("p.png")'; test -s p.png`
)

// hostPip undoes TestMain's empty default index. An empty value counts as unset.
var hostPip = []string{"PIP_INDEX_URL=" + os.Getenv("PIP_INDEX_URL"), "PIP_CONFIG_FILE=" + os.Getenv("PIP_CONFIG_FILE")}

// stackHost runs the CLI as one agent, and the bare tools with caches of their own.
type stackHost struct {
	*devtest.Dev
	token, bare string
}

func newStackHost(t *testing.T) stackHost {
	bare := t.TempDir()
	config := "environments: {conda: " + stackMicromamba + ", uv: " + stackUV + "}\nsandbox: {read_only: [/opt/skerry-tools]}\n"
	if err := os.WriteFile(bare+"/runner.yaml", []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return stackHost{Dev: devtest.NewWith(t, []string{"--runner-config", bare + "/runner.yaml"}, hostPip...), bare: bare}.as("first")
}

func (h stackHost) as(agent string) stackHost {
	_, h.token = h.Agent(agent)
	return h
}

// run returns the output and the duration in seconds of a shell command.
func (h stackHost) run(command string) (string, float64) {
	h.T.Helper()
	h.settle()
	syscall.Sync()
	var stderr strings.Builder
	cmd := exec.CommandContext(h.T.Context(), "sh", "-ec", command)
	cmd.Dir, cmd.Stderr = h.bare, &stderr
	cmd.Env = append(h.Env(), "PATH="+devtest.BinDir+":"+os.Getenv("PATH"), "SKERRY_ENDPOINT="+h.Ready.Endpoint, "SKERRY_TOKEN="+h.token, "PLOT="+stackPlot,
		"HOME="+h.bare, "MAMBA_ROOT_PREFIX="+h.bare+"/mamba", "UV_CACHE_DIR="+h.bare+"/uv")
	began := time.Now()
	out, err := cmd.Output()
	if err != nil {
		h.T.Fatalf("%s: %v\n%s%s", command, err, out, stderr.String())
	}
	return string(out), time.Since(began).Seconds()
}

// settle waits for the work that follows a change, and returns how many seconds that took.
func (h stackHost) settle() float64 {
	h.T.Helper()
	began := time.Now()
	for _, pattern := range []string{"*/interim", ".gone/*"} {
		h.Eventually("the background work ends", func() bool {
			left, _ := filepath.Glob(h.Dir + "/data/*/environments/" + pattern)
			return len(left) == 0
		})
	}
	h.Eventually("the store is compressed", func() bool {
		return strings.Contains(h.Metrics(), "skerry_runner_store_uncompressed_bytes 0\n")
	})
	return time.Since(began).Seconds()
}

// compare logs the median times of two commands, each run once with every value of $PACKAGES.
func (h stackHost) compare(what, budget, ours, bare string, packages ...string) {
	h.T.Helper()
	var a, b, later []float64
	for _, list := range packages {
		_, took := h.run("PACKAGES='" + list + "'; " + bare)
		b = append(b, took)
		_, took = h.run("PACKAGES='" + list + "'; " + ours)
		a, later = append(a, took), append(later, h.settle())
	}
	p50 := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	h.T.Logf("%s, p50 of %d: %.2f s, then %.2f s in the background; bare tool %.2f s; ratio %.2f, %+.2f s (budget: %s)",
		what, len(a), p50(a), p50(later), p50(b), p50(a)/p50(b), p50(a)-p50(b), budget)
}

// mebibytes returns the disk space of the data directory.
func (h stackHost) mebibytes() int {
	out, _ := h.run("du -sm " + h.Dir + "/data | cut -f1")
	n, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil {
		h.T.Fatal(err)
	}
	return n
}

func TestStackWithConda(t *testing.T) {
	h := newStackHost(t)
	const mamba = stackMicromamba + " --yes --quiet "
	h.compare("micromamba: create, cold, and run Python", "1.5 times", "skerry env create --name stack --language python --manager conda $PACKAGES"+stackFirstCommand,
		mamba+"create -c conda-forge -p ./stack $PACKAGES; stack/bin/python -c pass", "python=3.12 numpy pandas scipy matplotlib")
	h.compare("micromamba: add a small package", "2 s more", "skerry env install stack $PACKAGES", mamba+"install -c conda-forge -p ./stack $PACKAGES", "tqdm", "idna", "toolz", "attrs", "click")
	size, _ := h.run(`skerry sh --env stack "$PLOT; du -sm /opt/env"; skerry env export stack >lock.json; skerry env export --format explicit stack >explicit.txt`)
	t.Logf("data directory %d MiB, prefix %s", h.mebibytes(), size)
	for _, agent := range []string{"second", "third"} {
		other, before, connections := h.as(agent), h.mebibytes(), strings.Count(h.Log.String(), "msg=egress")
		other.compare("micromamba: the "+agent+" agent builds the lock and runs Python", map[string]string{"second": "none", "third": "faster"}[agent],
			"skerry env create --name stack --lock lock.json"+stackFirstCommand, mamba+"create -f explicit.txt -p ./"+agent+"; "+agent+"/bin/python -c pass", "")
		other.run(`skerry sh --env stack "$PLOT"`)
		t.Logf("%d MiB more (budget: 5%% of the prefix)", h.mebibytes()-before)
		if now := strings.Count(h.Log.String(), "msg=egress"); now != connections || now == 0 {
			t.Errorf("%d connections before the build and %d after it", connections, now)
		}
	}
}

func TestStackWithUV(t *testing.T) {
	h := newStackHost(t)
	h.run(stackUV + " venv --python /usr/bin/python3")
	h.compare("uv: create, cold", "none", "skerry env create --name stack --language python --manager uv $PACKAGES", stackUV+" pip install --compile-bytecode $PACKAGES", "numpy pandas scipy matplotlib")
	h.compare("uv: add a small package", "0.7 s more", "skerry env install stack $PACKAGES", stackUV+" pip install $PACKAGES", "tqdm", "idna", "toolz", "attrs", "click")
	h.run(`skerry sh --env stack "$PLOT"`)
}

func TestStackStarterBases(t *testing.T) {
	h := newStackHost(t)
	h.run(`skerry env create --name own --base python-base; skerry sh --env own "$PLOT"`)
	h.as("second").run(`skerry sh --env python-base "$PLOT"; skerry env delete python-base 2>&1 | grep 'only an admin'`)
	h.run(`skerry env create --name r-base; skerry sh --env r-base "Rscript -e 'library(tidyverse); stopifnot(count(data.table::data.table(a = 1:3))[[1]] == 3)'"`)
}
