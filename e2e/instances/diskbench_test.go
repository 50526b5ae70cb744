//go:build bench

package instances

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/measure"
	"skerry.internal/e2e/internal/releasetest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	busyInstances = flag.Int("busy-instances", 500, "instances of TestMeasureDiskAccounting")
	diskRound     = flag.Duration("disk-round", 2*time.Minute, "the duration of each of its rows")
)

// TestMeasureDiskAccounting has instances that run but write nothing, while the test writes to their disk.
// The daemons do nothing else for those writes. The first row has only the writes of the host and the daemons.
func TestMeasureDiskAccounting(t *testing.T) {
	commit, err := exec.Command("git", "rev-parse", "--verify", *against+"^{commit}").Output()
	if err != nil {
		t.Fatalf("the release %q must be a commit of this clone", *against)
	}
	t.Run("current", func(t *testing.T) { measureAccounting(t, devtest.BinDir) })
	t.Run("release", func(t *testing.T) {
		measureAccounting(t, releasetest.Binaries(t, "../..", strings.TrimSpace(string(commit))))
	})
}

func measureAccounting(t *testing.T, bin string) {
	config := filepath.Join(t.TempDir(), "runner.yaml")
	if err := os.WriteFile(config, []byte("slots: 1000\ninstances: {max: 1000}"), 0o600); err != nil {
		t.Fatal(err)
	}
	d := devtest.NewUnder(t, []string{"sh", "-c", `shift; exec "$0" "$@"`, filepath.Join(bin, "skerry")}, []string{"--log-level", "warn", "--runner-config", config})
	t.Cleanup(d.Stop)
	m := d.MachinesOf(t, "ann")
	m.Load("box", imagetest.Bash(t))
	for range *busyInstances {
		m.Start(&skerryv1.InstanceSpec{Image: "box", Main: &skerryv1.MainProcess{StopSignal: "KILL",
			Entrypoint: []string{"bash", "-c", "exec 3<> <(:); while :; do read -t 1 -u 3; done"}}})
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "written"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, perSecond := range []int{0, 4 << 10, 8 << 20} {
		data, began, before := make([]byte, perSecond), time.Now(), measure.ProcessCPU(d.Ready.PID)
		for tick := time.Tick(time.Second); time.Since(began) < *diskRound; <-tick {
			if _, err := file.Write(data); err != nil {
				t.Fatal(err)
			}
		}
		cores := (measure.ProcessCPU(d.Ready.PID) - before) / measure.Millis(time.Since(began))
		t.Logf("%d instances, %5d KiB written a second: the daemons use %.3f cores", *busyInstances, perSecond>>10, cores)
	}
}
