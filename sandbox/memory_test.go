package sandbox

import (
	_ "embed"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/sandbox/supervisor"
)

//go:embed testdata/memory.py
var useMemory string

// unitsInLimit is the memory limit in the units of memory.py. Python itself needs less than one.
const unitsInLimit = 4

// unitsOf is the model: what the steps of memory.py use.
func unitsOf(steps []string) (units int) {
	private := 0
	for _, step := range steps {
		switch step {
		case "private":
			private++
			units++
		case "shared", "tmp", "mapped-shm", "memfd", "mapped-memfd":
			units++
		case "fork-and-write":
			units += private
		}
	}
	return units
}

func limitedWorld(t *testing.T, open opener, noCgroups bool) *world {
	w := open(t, func(c *Config) { c.NoCgroups = noCgroups })
	w.policy.Limits.MemoryBytes = unitsInLimit * 32 << 20
	w.policy.TmpBytes, w.policy.ShmBytes = 1<<30, 1<<30
	return w
}

// expectModel lets a workload that is over the limit wait for its kill. Any other stays for several checks.
func (w *world) expectModel(t *testing.T, steps []string) {
	t.Helper()
	over, last := unitsOf(steps) > unitsInLimit, "pause"
	if over {
		last = "stay"
	}
	r := w.run(t, append(append([]string{"python3", "-c", useMemory}, steps...), last)...)
	killed := r.Kind == supervisor.KindOOMKilled && r.Limit == "memory" && !r.HostMemory
	succeeded := r.Kind == supervisor.KindExited && *r.Code == 0 && r.Detail == ""
	if over && !killed || !over && !succeeded {
		t.Errorf("%v uses %d of %d units, and got %s (%s) %s", steps, unitsOf(steps), unitsInLimit, r.Kind, r.Detail, r.stderr)
	}
}

//skerry:test slow
func TestMeasuredLimitCountsMemoryInUse(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		w := limitedWorld(t, open, true)
		for _, steps := range []string{
			"threads reserve private",
			"private private private fork fork fork",
			"private private private vfork",
			"private mapped-shm mapped-memfd fork fork",
			"shared shared shared file fork",
			"shared shared shared fork-and-remap pause",
			"private private private private private",
			"private private fork-and-write fork-and-write",
			"private private private fork pause fork-and-write",
			"shared shared shared shared shared fork",
			"shared shared shared fork-and-remap private private",
			"tmp tmp tmp mapped-shm mapped-shm",
			"memfd memfd memfd memfd memfd",
			"no-main-thread pause private private private shared shared",
		} {
			w.expectModel(t, strings.Fields(steps))
		}
		assertNoGroups(t, w.host)
	})
}

//skerry:test slow
func TestMeasuredLimitRunsAddressSanitizer(t *testing.T) {
	w := limitedWorld(t, newWorld, true)
	gcc := exec.CommandContext(t.Context(), "gcc", "-fsanitize=address", "-no-pie", "-x", "c", "-o", filepath.Join(w.workspace, "checked"), "-")
	gcc.Stdin = strings.NewReader("#include <unistd.h>\nint main(void) { return usleep(300000); }\n")
	if out, err := gcc.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if r := w.shell(t, "./checked"); r.Kind != supervisor.KindExited || *r.Code != 0 {
		t.Errorf("got %+v, %s", r.Exit, r.stderr)
	}
}

//skerry:test slow
func TestGeneratedWorkloadsEndAlikeWithAndWithoutCgroups(t *testing.T) {
	kinds := strings.Fields("private private shared tmp mapped-shm memfd mapped-memfd reserve file fork fork-and-write vfork")
	measured, charged := limitedWorld(t, newWorld, true), limitedWorld(t, newWorld, false)
	requireLimit(t, charged.host, MemoryLimit)
	random := rand.New(rand.NewPCG(1, 2))
	for left := suitetest.Size(12, 200); left > 0; {
		steps := make([]string, 3+random.IntN(7))
		for i := range steps {
			steps[i] = kinds[random.IntN(len(kinds))]
		}
		if unitsOf(steps) == unitsInLimit { // too close to say
			continue
		}
		left--
		t.Run("cgroup", func(t *testing.T) { charged.expectModel(t, steps) })
		t.Run("measured", func(t *testing.T) { measured.expectModel(t, steps) })
	}
}
