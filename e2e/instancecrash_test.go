package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (x machine) dir() string { return filepath.Join(x.d.dir, "data", "runner", "instances", x.id) }

// powerOff kills the instance's supervisor, and makes its files those of an earlier boot.
func (x machine) powerOff() {
	x.t.Helper()
	file := filepath.Join(x.dir(), "run", "shim.json")
	var identity struct {
		BootID     string
		Shim, Init struct{ PID int }
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &identity)
	}
	if err != nil || identity.Shim.PID == 0 || syscall.Kill(identity.Shim.PID, syscall.SIGKILL) != nil {
		x.t.Fatalf("%s: %v", text, err)
	}
	x.d.eventually("init has ended", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", identity.Init.PID))
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
	writeFile(x.t, file, strings.Replace(string(text), identity.BootID, "earlier", 1))
}

func TestI2InstanceSurvivesTheDaemon(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "{}")
	spec := &skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t))}
	running, paused, expiring, rebooted, lost := m.start(spec), m.start(nil), m.start(spec), m.start(spec), m.start(spec)
	running.prints("sleep 1000 &", "")
	rebooted.prints("echo kept >/file; sleep 1000 &", "")
	command := m.client().start(t, "echo before; until [ -e /go ]; do sleep 0.02; done; echo after; exit 3", running.options()).Id
	interrupted := m.client().start(t, "echo before; sleep 1000", rebooted.options()).Id
	m.d.eventually("the commands run", func() bool {
		return m.client().log(t, command, "")+m.client().log(t, interrupted, "") == "before\nbefore\n"
	})
	succeed(t, m.api().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: paused.id})
	succeed(t, m.api().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: expiring.id, TimeoutS: 1})

	m.d.kill()
	m.d.eventually("the timeout holds without the daemon", func() bool {
		_, err := os.Stat(filepath.Join(expiring.dir(), "run", "exit.json"))
		return err == nil
	})
	rebooted.powerOff()
	lost.powerOff()
	orphan := filepath.Join(filepath.Dir(lost.dir()), "in_unrecorded")
	if err := os.Rename(lost.dir(), orphan); err != nil {
		t.Fatal(err)
	}
	m.d.start()

	running.prints("ps | grep -c 'slee[p] 1000'; : >/go", "1\n")
	if e := m.client().wait(t, command); e.Stdout.GetText() != "before\nafter\n" || e.Verdict.GetExitCode() != 3 {
		t.Errorf("%v", e)
	}
	if e := m.client().wait(t, interrupted); e.State != skerryv1.StateUnknown {
		t.Errorf("%v", e)
	}
	paused.awaitState(skerryv1.InstancePaused, "")
	paused.resume()
	paused.prints("echo $HOME", "/home/agent\n")
	expiring.awaitState(skerryv1.InstanceStopped, "its timeout passed")
	rebooted.awaitState(skerryv1.InstanceStopped, "the host was restarted")
	rebooted.resume()
	rebooted.prints("cat /file; pidof sleep | wc -w", "kept\n0\n")
	lost.awaitState(skerryv1.InstanceFailed, "its files are missing")
	refuse(t, m.api().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: lost.id}, problem.InstanceNotRunning, "start another instance")

	for _, x := range []machine{running, paused, expiring, rebooted, lost} {
		succeed(t, m.api().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.id})
	}
	m.d.eventually("no directory is left", func() bool {
		entries, err := os.ReadDir(filepath.Dir(orphan))
		return err == nil && len(entries) == 0
	})
}

// Each round kills the daemon while calls are in flight, and then repeats them with their keys.
func TestI3InstanceCallsRunOnceThroughCrashes(t *testing.T) {
	t.Parallel()
	m, random := newMachines(t, "{}"), rand.New(rand.NewPCG(33, 1))
	image := m.load("box", imagetest.Busybox(t))
	counter, rounds := m.start(&skerryv1.InstanceSpec{Image: image}), suitetest.Size(5, 60)
	const perRound = 8
	for round := range rounds {
		start := &skerryv1.StartInstanceRequest{IdempotencyKey: fmt.Sprint(round), Spec: &skerryv1.InstanceSpec{Image: image}}
		command := func(i int) *skerryv1.RunShellRequest {
			key := fmt.Sprint(round, "-", i)
			return &skerryv1.RunShellRequest{Command: "echo " + key + " >>/ran", Options: &skerryv1.RunOptions{Instance: counter.id, IdempotencyKey: key}}
		}
		var calls sync.WaitGroup
		api, commands := m.api(), m.client().ex
		calls.Go(func() { _, _ = api.StartInstance(t.Context(), connect.NewRequest(start)) })
		calls.Go(func() {
			_, _ = api.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: counter.id}))
		})
		for i := range perRound {
			calls.Go(func() { _, _ = commands.RunShell(t.Context(), connect.NewRequest(command(i))) })
		}
		time.Sleep(time.Duration(random.IntN(40_000)) * time.Microsecond) // only moves the crash
		m.d.kill()
		calls.Wait()
		m.d.start()
		started := m.adopt(succeed(t, m.api().StartInstance, start).Instance.Id)
		started.prints("echo runs", "runs\n")
		for i := range perRound {
			wantState(t, m.client().wait(t, succeed(t, m.client().ex.RunShell, command(i)).Execution.Id), "completed", "exited")
		}
	}
	counter.prints("sort /ran | uniq -d; wc -l </ran", fmt.Sprintln(rounds*perRound))
	if list := succeed(t, m.api().ListInstances, &skerryv1.ListInstancesRequest{}); len(list.Instances) != rounds+1 {
		t.Errorf("%v", list)
	}
	m.d.eventually("no directory of an unrecorded instance is left", func() bool {
		entries, _ := os.ReadDir(filepath.Dir(counter.dir()))
		return len(entries) == rounds+1
	})
}

func TestInstanceHasABootIDForEachStart(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "{}", "--fake-npus", "1")
	const count = "cat /proc/sys/kernel/random/boot_id >>~/ids; sort -u ~/ids | wc -c"
	for _, image := range []string{"", m.load("box", imagetest.Busybox(t))} {
		x := m.start(&skerryv1.InstanceSpec{Image: image})
		x.prints(count, "37\n")
		m.client().prints(t, &skerryv1.RunOptions{Instance: x.id, Npu: 1}, count, "37\n")
		x.halt()
		x.resume()
		x.prints(count, "74\n")
	}
}

func TestI10InstanceLimits(t *testing.T) {
	t.Parallel()
	// On a file system of its own, no other test changes the free space.
	d := newDevOnTmpfs(t, "400m", "SKERRY_RUNNERD_INSTANCES_MAX=2", "SKERRY_RUNNERD_INSTANCES_DISK=1G", "SKERRY_RUNNERD_STORE_MIN_FREE=100M")
	m := d.machines(t, d.ready.Token)
	image := m.load("box", imagetest.Busybox(t))
	refuse(t, m.api().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Disk: "2G"}}, problem.LimitExceeded, "instances.disk")
	small, other := m.start(&skerryv1.InstanceSpec{Image: image, Disk: "8M"}), m.start(&skerryv1.InstanceSpec{Image: image})
	refuse(t, m.api().StartInstance, &skerryv1.StartInstanceRequest{Runner: "local"}, problem.LimitExceeded, "instances.max")

	small.prints("(sleep 0.2; dd if=/dev/zero bs=1M count=20 status=none >/big) &", "")
	small.awaitState(skerryv1.InstanceStopped, "over its disk limit of 8")
	small.resume()
	small.prints("rm /big", "")
	d.eventually("the runner has seen that", func() bool { return small.get().DiskBytes < 8<<20 })
	small.prints("(sleep 0.2; dd if=/dev/zero bs=1M count=20 status=none >/big) &", "")
	small.awaitState(skerryv1.InstanceStopped, "over its disk limit of 8")
	small.resume()

	other.prints("(while :; do dd if=/dev/zero bs=1M count=4 status=none >>/big; sleep 0.1; done) &", "")
	other.awaitState(skerryv1.InstanceStopped, "about to fill the runner's disk")
	succeed(t, m.api().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: other.id})
	small.prints("echo unaffected", "unaffected\n")
}

func TestI10InstanceMemoryLimit(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "grace: 1m")
	m.d.requireCgroups()
	x := m.start(&skerryv1.InstanceSpec{Memory: "64M", Shm: "256M"})
	x.prints("sleep 1000 & echo $! >/tmp/pid", "")
	wantState(t, m.client().wait(t, m.client().start(t, "head -c 200M /dev/zero | tail", x.options()).Id), "failed", "oom_killed")
	x.prints("cat /proc/$(</tmp/pid)/comm", "sleep\n")
	// No process is as large as init. The file has no name, so the memory is free after their end.
	const small = `exec 3>/dev/shm/f; rm /dev/shm/f; exec head -c 200M /dev/zero >&3`
	wantState(t, m.client().wait(t, m.client().start(t, small, x.options()).Id), "failed", "oom_killed")
	if v := x.prints("head -c 200M /dev/zero | tail; true", "").Verdict; !strings.Contains(v.Detail, "memory limit") {
		t.Errorf("a command that has lost a process: %v", v)
	}
	x.prints("cat /proc/self/oom_score_adj", "1000\n")
	wantState(t, m.client().wait(t, m.client().start(t, "false", x.options()).Id), "failed", "exited")
	// A paused instance's cgroup has a child, which the stop must remove too.
	x.prints("(trap 'echo saved >~/last; exit' TERM; touch ~/up; while :; do sleep 1; done) & until [ -e ~/up ]; do sleep 0.1; done", "")
	succeed(t, m.api().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.id})
	groups := func() []string {
		var found []string
		_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, e os.DirEntry, _ error) error {
			if e != nil && e.Name() == x.id {
				found = append(found, path)
			}
			return nil
		})
		return found
	}
	if len(groups()) == 0 {
		t.Error("the running instance has no cgroup")
	}
	succeed(t, m.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
	if left := groups(); len(left) > 0 {
		t.Errorf("left after the stop: %v", left)
	}
	x.resume()
	x.prints("cat ~/last", "saved\n")
}
