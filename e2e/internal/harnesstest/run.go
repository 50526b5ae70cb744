package harnesstest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var settings = []string{"HARBOR_TELEMETRY=off", "HF_HUB_OFFLINE=1", "LITELLM_LOCAL_MODEL_COST_MAP=True", "PYTHONDONTWRITEBYTECODE=1", "TYPER_STANDARD_TRACEBACK=1"}

// E2B returns the variables that point the SDKs at a listener.
func E2B(url, key string) []string {
	return []string{"E2B_API_URL=" + url, "E2B_SANDBOX_URL=" + url, "E2B_API_KEY=" + key, "E2B_DOMAIN=localhost"}
}

// Run runs one of Programs in dir, with telemetry off and none of the test's variables. It returns standard output.
func Run(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), Programs+program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = slices.Concat([]string{"PATH=/usr/bin:/bin", "HOME=" + t.TempDir()}, settings, env)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s%s", program, args, err, out, &stderr)
	}
	return string(out)
}

// Harbor runs the oracle agent on a task or a directory of tasks, and expects each task's reward in each of its attempts.
func Harbor(t *testing.T, env []string, path string, rewards map[string]float64, attempts int, args ...string) {
	t.Helper()
	dir := t.TempDir()
	out := Run(t, dir, env, "harbor", append([]string{"run", "--agent", "oracle", "--path", path, "--n-attempts", strconv.Itoa(attempts), "--n-concurrent", "16", "--yes"}, args...)...)
	checkTrials(t, dir, out, rewards, attempts)
}

func checkTrials(t *testing.T, dir, out string, rewards map[string]float64, attempts int) {
	t.Helper()
	results, _ := filepath.Glob(dir + "/jobs/*/*/result.json")
	if len(results) != len(rewards)*attempts {
		t.Fatalf("got %d trials, want %d:\n%s", len(results), len(rewards)*attempts, out)
	}
	for _, name := range results {
		var trial struct {
			Task     string                               `json:"task_name"`
			Failure  map[string]any                       `json:"exception_info"`
			Verifier struct{ Rewards map[string]float64 } `json:"verifier_result"`
		}
		text, err := os.ReadFile(name)
		must(t, err)
		must(t, json.Unmarshal(text, &trial))
		if got, scored := trial.Verifier.Rewards["reward"]; !scored || got != rewards[trial.Task] || trial.Failure != nil {
			logs := exec.CommandContext(t.Context(), "tail", "-n", "15", "agent/oracle.txt", "verifier/test-stdout.txt")
			logs.Dir = filepath.Dir(name)
			said, _ := logs.Output() // a failed trial lacks some
			t.Errorf("%s: got %v, want %v; exception: %v\n%s", trial.Task, trial.Verifier.Rewards, rewards[trial.Task], trial.Failure["exception_message"], said)
		}
	}
}
