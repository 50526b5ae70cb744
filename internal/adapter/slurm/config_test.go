package slurm

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func load(t *testing.T, text string) (Config, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "pools.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(path)
}

func TestExample(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/examples/pools.yaml")
	if err != nil {
		t.Fatal(err)
	}
	c, err := load(t, "\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	script := c.Script("npu", "npu-pilot-1")
	for _, want := range []string{"#SBATCH --gres=npu:8\n", "#SBATCH --time=1440\n", "#SBATCH --mem=524288\n", "#SBATCH --signal=B:USR1@600\n", "\nmodule load cann\n", "--devices=8 "} {
		if !strings.Contains(script, want) {
			t.Errorf("no %q in\n%s", want, script)
		}
	}
	if spec := c.Pools["npu"].spec(); spec.Npus != 8 || spec.MaxTimeoutS != (24*60-11)*60 || spec.Memory != 496<<30 {
		t.Errorf("spec is %v", spec)
	}
}

func TestInvalidPools(t *testing.T) {
	for keys, want := range map[string]string{
		"":                        "pools.a.time_limit: is missing",
		"time_limit: UNLIMITED":   "pools.a.time_limit",
		"time_limit: 5, typo: 1":  "unknown key typo",
		"time_limit: 5, min: -1":  "pools.a.min",
		"time_limit: 5, qos: [a]": "pools.a.qos",

		"time_limit: 5, min: 2, max: 1":                 "pools.a.min: is more than max",
		"time_limit: 5, max_nodes: 3, max: 2":           "pools.a.max_nodes: is more than max",
		"time_limit: 5, memory: 8000":                   "add a unit",
		"time_limit: 5, handover: 4m":                   "pools.a.handover",
		"time_limit: 5, scratch: tmp":                   "pools.a.scratch",
		"time_limit: 5, labels: {pool: b}":              "pools.a.labels.pool",
		`time_limit: 5, account: "a\nreboot"`:           "pools.a.account: has a control character",
		"time_limit: 5, sbatch_options: [-C ib]":        "is not one long option",
		"time_limit: 5, sbatch_options: [--job=mine]":   "--job cannot be set here",
		"time_limit: 5, sbatch_options: [--array=1-10]": "--array cannot be set here",
	} {
		if _, err := load(t, "pools:\n  a: {"+keys+"}"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", keys, err, want)
		}
	}
}

func TestCountDevices(t *testing.T) {
	for gres, want := range map[string]uint32{"": 0, "npu": 1, "npu:2": 2, "npu:910b:8": 8, "npu:910b": 1, "gpu:2080:2": 2, "gres/gpu:a100:4,tmp:100G": 4, "shard:3": 0, "Ascend910:4": 4} {
		if got := countDevices(gres); got != want {
			t.Errorf("%q: got %d, want %d", gres, got, want)
		}
	}
}

func TestValuesStayTextInTheScript(t *testing.T) {
	const text = "$(exit 3) `exit 4` it's \"a\" \\ ; * #"
	c, err := load(t, "pools:\n  a:\n    time_limit: 5\n    runnerd: echo\n    labels:\n      note: |-\n        "+text)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("bash", "-c", c.Script("a", "a-pilot-1")).Output()
	if err != nil || !strings.HasSuffix(string(out), " --label=note="+text+"\n") {
		t.Errorf("runnerd got %s, %v", out, err)
	}
}
