//go:build harness

package humaneval

import (
	"encoding/json"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/harnesstest"
)

// These are made by deploy/scripts/setup.sh. Inspect refuses conda-forge's builds of Compose 5, and Debian 12's Docker.
const (
	dockerPackages = "/opt/skerry-tools/dockerd-debian13"
	problemFiles   = "/opt/skerry-tools/humaneval/lib/*/site-packages/human_eval/data/HumanEval.jsonl.gz"
	compose        = "/opt/skerry-tools/compose2/bin/docker-compose"
)

// inspect is a running testdata/evaluate.py.
type inspect struct {
	t       *testing.T
	cmd     *exec.Cmd
	batches io.WriteCloser
	results *json.Decoder
	stderr  devtest.Output
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startInspect runs the harness as the user of a shell, through a wrapper if there is one.
func startInspect(t *testing.T, shell *dockertest.Listener, wrapper ...string) *inspect {
	found, _ := filepath.Glob(problemFiles) // the pattern is valid
	if len(found) != 1 {
		t.Fatal("HumanEval is not installed; run deploy/scripts/setup.sh humaneval")
	}
	script, err := filepath.Abs("testdata/evaluate.py")
	must(t, err)
	shell.Shell("ln -sf " + compose + " ~/.docker/cli-plugins/")
	h := &inspect{t: t, cmd: shell.Command(t.Context(), slices.Concat(wrapper, []string{harnesstest.Programs + "python", script, found[0]})...)}
	h.cmd.Stderr = &h.stderr
	h.batches, err = h.cmd.StdinPipe()
	must(t, err)
	out, err := h.cmd.StdoutPipe()
	must(t, err)
	h.results = json.NewDecoder(out)
	must(t, h.cmd.Start())
	t.Cleanup(func() {
		_ = h.cmd.Wait() // finish has reported it, or the test has failed earlier
		t.Logf("the harness said:\n%.5000s", h.stderr.String())
	})
	return h
}

func (h *inspect) evaluate(batch []sample) (results []result) {
	must(h.t, json.NewEncoder(h.batches).Encode(batch))
	must(h.t, h.results.Decode(&results))
	if len(results) != len(batch) {
		h.t.Fatalf("got %d results for %d samples", len(results), len(batch))
	}
	return results
}

// finish expects the exit code 0, with which the wrapper reports that there was no fault.
func (h *inspect) finish() {
	must(h.t, h.batches.Close())
	if err := h.cmd.Wait(); err != nil {
		h.t.Errorf("the harness ended with %v", err)
	}
}
