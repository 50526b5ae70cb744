package instances

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const noCgroups = "sandbox: {no_cgroups: true}\n"

// inJob starts a daemon that has only so much memory, like a pilot.
func inJob(t *testing.T, mibs int, config string) devtest.Machines {
	dir := devtest.JobCgroup(t, mibs)
	d := devtest.NewUnder(t, []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir},
		[]string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)})
	if now, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", d.Ready.PID)); !strings.Contains(string(now), filepath.Base(dir)) {
		t.Skip("the daemon has moved to a systemd scope")
	}
	return d.Machines(t, d.Ready.Token)
}

// holdMemory returns when a background process has that much memory, or was killed. Its pid is in ~/pid.
func holdMemory(mibs int) string {
	return fmt.Sprintf(`mkfifo ~/held; exec 3<>~/held; dd if=/dev/zero bs=%dM count=1 >&3 & echo $! >~/pid
		until read -t 0 <&3 || ! kill -0 $!; do sleep 0.05; done`, mibs)
}

const stillHolds = `cat /proc/$(<~/pid)/comm`

func wantCause(t *testing.T, e *skerryv1.Execution, kind, cause string) {
	t.Helper()
	if _, got := ending.OfVerdict(e.Verdict); got != cause || e.Verdict.Kind != kind {
		t.Errorf("want %s for %s: %v", kind, cause, e)
	}
}

// wantLostChild runs a script that survives the kill of its child.
func wantLostChild(m devtest.Machines, o *skerryv1.RunOptions, script string) {
	m.T.Helper()
	e := m.Client().Wait(m.T, m.Client().Start(m.T, script, o).Id)
	wantCause(m.T, e, "exited", ending.HostMemory)
	if e.State != skerryv1.StateFailed || e.Verdict.GetExitCode() != 0 || e.Stdout.GetText() != "reward=0\n" {
		m.T.Errorf("want a failure with the script's own result: %v", e)
	}
}

func TestI12AKillForTheHostsMemoryIsMarked(t *testing.T) {
	t.Parallel()
	text, _ := os.ReadFile("/proc/self/oom_score_adj")
	if score, _ := strconv.Atoi(strings.TrimSpace(string(text))); score > 200 {
		t.Skip("the test's own oom_score_adj leaves no range to order sandboxes")
	}
	m := inJob(t, 1024, "resources: {memory: 400M}\ninstances: {memory_percent: 0}")
	m.D.RequireCgroups()
	const hog = "dd if=/dev/zero of=/dev/null bs=200M count=1 || echo reward=0"
	limited := m.Start(&skerryv1.InstanceSpec{Memory: "64M"})
	wantCause(t, limited.Prints(hog, "reward=0\n"), "exited", ending.Exited)

	// It has the largest process at each of the following kills.
	within := m.Start(&skerryv1.InstanceSpec{Memory: "300M"})
	within.Prints(holdMemory(230), "")
	wantLostChild(m, &skerryv1.RunOptions{}, hog)
	main := startMain(m, &skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{Entrypoint: []string{"sh", "-c", hog}}})
	main.AwaitState(skerryv1.InstanceStopped, "")
	if in := main.Get(); !in.OomKilled || in.Fault.GetCause() != ending.HostMemory {
		t.Errorf("a main process that has lost its child: %v", in)
	}
	wantCause(t, within.Prints(stillHolds, "dd\n"), "exited", ending.Exited)
	if within.Get().Fault != nil || limited.Get().Fault != nil {
		t.Errorf("marked without a cause: %v, %v", within.Get(), limited.Get())
	}

	// Requests can exceed the runner's memory. The victim is a background process within its own limit.
	m.Start(&skerryv1.InstanceSpec{Memory: "300M"}).Prints(holdMemory(200), "")
	m.D.Eventually("the instance is marked", func() bool { return within.Get().Fault.GetCause() == ending.HostMemory })
}

func TestI12AKillForAJobsMemoryIsMarked(t *testing.T) {
	t.Parallel()
	m := inJob(t, 768, noCgroups+"instances: {memory_percent: 0}")
	within, victim := m.Start(&skerryv1.InstanceSpec{Memory: "200M"}), m.Start(nil)
	within.Prints(holdMemory(100), "")
	wantLostChild(m, victim.Options(), "dd if=/dev/zero of=/dev/null bs=768M count=1 || echo reward=0")
	m.D.Eventually("the instance is marked", func() bool { return victim.Get().Fault.GetCause() == ending.HostMemory })
	if within.Prints(stillHolds, "dd\n"); within.Get().Fault != nil {
		t.Errorf("its neighbour: %v", within.Get())
	}
}

func TestAStartWaitsForMemory(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]string{"cgroups": "", "none": noCgroups} {
		t.Run(name, func(t *testing.T) {
			m := inJob(t, 1024, config+"resources: {memory: 200M}")
			large := m.Start(nil)
			large.Prints(holdMemory(160), "")
			m.D.Eventually("its size is measured", func() bool {
				err := devtest.CallErr(m.API().StartInstance, &skerryv1.StartInstanceRequest{WaitMs: new(uint32(0)), Spec: &skerryv1.InstanceSpec{Memory: "200M", TimeoutS: 1}})
				return regexp.MustCompile(`: [1-4]?\d MiB are free`).MatchString(fmt.Sprint(err))
			})
			began := time.Now()
			devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{WaitMs: new(uint32(300))}, problem.LimitExceeded, "instances.memory_percent")
			if time.Since(began) < 300*time.Millisecond {
				t.Error("it did not wait")
			}
			time.AfterFunc(200*time.Millisecond, func() {
				_ = devtest.CallErr(m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: large.ID})
			})
			m.Start(nil)
		})
	}
}
