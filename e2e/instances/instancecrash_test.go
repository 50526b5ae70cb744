package instances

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

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func dir(x devtest.Machine) string {
	return filepath.Join(x.D.Dir, "data", "runner", "instances", x.ID)
}

// powerOff kills the instance's supervisor, and makes its files those of an earlier boot.
func powerOff(x devtest.Machine) {
	x.T.Helper()
	file := filepath.Join(dir(x), "run", "shim.json")
	var identity struct {
		BootID     string
		Shim, Init struct{ PID int }
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &identity)
	}
	if err != nil || identity.Shim.PID == 0 || syscall.Kill(identity.Shim.PID, syscall.SIGKILL) != nil {
		x.T.Fatalf("%s: %v", text, err)
	}
	x.D.Eventually("init has ended", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", identity.Init.PID))
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
	devtest.WriteFile(x.T, file, strings.Replace(string(text), identity.BootID, "earlier", 1))
}

func TestI2InstanceSurvivesTheDaemon(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "{}")
	spec := &skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t))}
	running, paused, expiring, rebooted, lost := m.Start(spec), m.Start(nil), m.Start(spec), m.Start(spec), m.Start(spec)
	running.Prints("sleep 1000 &", "")
	rebooted.Prints("echo kept >/file; sleep 1000 &", "")
	command := m.Client().Start(t, "echo before; until [ -e /go ]; do sleep 0.02; done; echo after; exit 3", running.Options()).Id
	interrupted := m.Client().Start(t, "echo before; sleep 1000", rebooted.Options()).Id
	m.D.Eventually("the commands run", func() bool {
		return m.Client().Log(t, command, "")+m.Client().Log(t, interrupted, "") == "before\nbefore\n"
	})
	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: paused.ID})
	devtest.Succeed(t, m.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: expiring.ID, TimeoutS: 1})

	m.D.Kill()
	m.D.Eventually("the timeout holds without the daemon", func() bool {
		_, err := os.Stat(filepath.Join(dir(expiring), "run", "exit.json"))
		return err == nil
	})
	powerOff(rebooted)
	powerOff(lost)
	orphan := filepath.Join(filepath.Dir(dir(lost)), "in_unrecorded")
	if err := os.Rename(dir(lost), orphan); err != nil {
		t.Fatal(err)
	}
	m.D.Start()

	running.Prints("ps | grep -c 'slee[p] 1000'; : >/go", "1\n")
	if e := m.Client().Wait(t, command); e.Stdout.GetText() != "before\nafter\n" || e.Verdict.GetExitCode() != 3 {
		t.Errorf("%v", e)
	}
	if e := m.Client().Wait(t, interrupted); e.State != skerryv1.StateUnknown {
		t.Errorf("%v", e)
	}
	paused.AwaitState(skerryv1.InstancePaused, "")
	paused.Resume()
	paused.Prints("echo $HOME", "/home/agent\n")
	expiring.AwaitState(skerryv1.InstanceStopped, "its timeout passed")
	rebooted.AwaitState(skerryv1.InstanceStopped, "the host was restarted")
	rebooted.Resume()
	rebooted.Prints("cat /file; pidof sleep | wc -w", "kept\n0\n")
	lost.AwaitState(skerryv1.InstanceFailed, "its files are missing")
	devtest.Refuse(t, m.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: lost.ID}, problem.InstanceNotRunning, "start another instance")

	for _, x := range []devtest.Machine{running, paused, expiring, rebooted, lost} {
		devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID})
	}
	m.D.Eventually("no directory is left", func() bool {
		entries, err := os.ReadDir(filepath.Dir(orphan))
		return err == nil && len(entries) == 0
	})
}

// Each round kills the daemon while calls are in flight, and then repeats them with their keys.
func TestI3InstanceCallsRunOnceThroughCrashes(t *testing.T) {
	t.Parallel()
	m, random := devtest.NewMachines(t, "{}"), rand.New(rand.NewPCG(33, 1))
	image := m.Load("box", imagetest.Busybox(t))
	counter, rounds := m.Start(&skerryv1.InstanceSpec{Image: image}), suitetest.Size(5, 60)
	const perRound = 8
	for round := range rounds {
		start := &skerryv1.StartInstanceRequest{IdempotencyKey: fmt.Sprint(round), Spec: &skerryv1.InstanceSpec{Image: image}}
		command := func(i int) *skerryv1.RunShellRequest {
			key := fmt.Sprint(round, "-", i)
			return &skerryv1.RunShellRequest{Command: "echo " + key + " >>/ran", Options: &skerryv1.RunOptions{Instance: counter.ID, IdempotencyKey: key}}
		}
		var calls sync.WaitGroup
		api, commands := m.API(), m.Client().Executions
		calls.Go(func() { _, _ = api.StartInstance(t.Context(), connect.NewRequest(start)) })
		calls.Go(func() {
			_, _ = api.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: counter.ID}))
		})
		for i := range perRound {
			calls.Go(func() { _, _ = commands.RunShell(t.Context(), connect.NewRequest(command(i))) })
		}
		time.Sleep(time.Duration(random.IntN(40_000)) * time.Microsecond) // only moves the crash
		m.D.Kill()
		calls.Wait()
		m.D.Start()
		started := m.Adopt(devtest.Succeed(t, m.API().StartInstance, start).Instance.Id)
		started.Prints("echo runs", "runs\n")
		for i := range perRound {
			devtest.WantState(t, m.Client().Wait(t, devtest.Succeed(t, m.Client().Executions.RunShell, command(i)).Execution.Id), "completed", "exited")
		}
	}
	counter.Prints("sort /ran | uniq -d; wc -l </ran", fmt.Sprintln(rounds*perRound))
	if list := devtest.Succeed(t, m.API().ListInstances, &skerryv1.ListInstancesRequest{}); len(list.Instances) != rounds+1 {
		t.Errorf("%v", list)
	}
	m.D.Eventually("no directory of an unrecorded instance is left", func() bool {
		entries, _ := os.ReadDir(filepath.Dir(dir(counter)))
		return len(entries) == rounds+1
	})
}

func TestInstanceHasABootIDForEachStart(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "{}", "--fake-npus", "1")
	const count = "cat /proc/sys/kernel/random/boot_id >>~/ids; sort -u ~/ids | wc -c"
	for _, image := range []string{"", m.Load("box", imagetest.Busybox(t))} {
		x := m.Start(&skerryv1.InstanceSpec{Image: image})
		x.Prints(count, "37\n")
		m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, count, "37\n")
		x.Halt()
		x.Resume()
		x.Prints(count, "74\n")
	}
}

func TestI10InstanceLimits(t *testing.T) {
	t.Parallel()
	// On a file system of its own, no other test changes the free space. It is too large for the brake to act.
	d := devtest.NewDevOnTmpfs(t, "100g", "SKERRY_RUNNERD_INSTANCES_MAX=2", "SKERRY_RUNNERD_INSTANCES_DISK=1G")
	m := d.Machines(t, d.Ready.Token)
	image := m.Load("box", imagetest.Busybox(t))
	devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Disk: "2G"}}, problem.LimitExceeded, "instances.disk")
	small, other := m.Start(&skerryv1.InstanceSpec{Image: image, Disk: "8M"}), m.Start(&skerryv1.InstanceSpec{Image: image, Disk: "8M"})
	devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: "local", WaitMs: new(uint32(0))}, problem.LimitExceeded, "instances.max")

	small.Prints("(sleep 0.2; dd if=/dev/zero bs=1M count=20 status=none >/big) &", "")
	small.AwaitState(skerryv1.InstanceStopped, "over its disk limit of 8")
	small.Resume()
	small.Prints("rm /big", "")
	d.Eventually("the runner has seen that", func() bool { return small.Get().DiskBytes < 8<<20 })
	small.Prints("(sleep 0.2; dd if=/dev/zero bs=1M count=20 status=none >/big) &", "")
	small.AwaitState(skerryv1.InstanceStopped, "over its disk limit of 8")
	small.Resume()

	// A deleted file takes space too, and the stop does not wait for its writer.
	other.Prints("(trap '' TERM; exec >/big; rm /big; sleep 0.2; dd if=/dev/zero bs=1M count=20 status=none; sleep 1000) &", "")
	other.AwaitState(skerryv1.InstanceStopped, "over its disk limit of 8")
	small.Prints("echo unaffected", "unaffected\n")
}

func TestI10InstanceMemoryLimit(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "grace: 1m")
	m.D.RequireCgroups()
	x := m.Start(&skerryv1.InstanceSpec{Memory: "64M", Shm: "256M"})
	x.Prints("sleep 1000 & echo $! >/tmp/pid", "")
	devtest.WantState(t, m.Client().Wait(t, m.Client().Start(t, "head -c 200M /dev/zero | tail", x.Options()).Id), "failed", "oom_killed")
	x.Prints("cat /proc/$(</tmp/pid)/comm", "sleep\n")
	// No process is as large as init. The file has no name, so the memory is free after their end.
	const small = `exec 3>/dev/shm/f; rm /dev/shm/f; exec head -c 200M /dev/zero >&3`
	devtest.WantState(t, m.Client().Wait(t, m.Client().Start(t, small, x.Options()).Id), "failed", "oom_killed")
	if v := x.Prints("head -c 200M /dev/zero | tail; true", "").Verdict; !strings.Contains(v.Detail, "memory limit") {
		t.Errorf("a command that has lost a process: %v", v)
	}
	x.Prints("cat /proc/self/oom_score_adj /proc/1/oom_score_adj | { read command; read init; echo $((command > init)); }", "1\n")
	m.Start(nil).Prints("cat /proc/self/oom_score_adj", "1000\n")
	devtest.WantState(t, m.Client().Wait(t, m.Client().Start(t, "false", x.Options()).Id), "failed", "exited")
	// A paused instance's cgroup has a child, which the stop must remove too.
	x.Prints("(trap 'echo saved >~/last; exit' TERM; touch ~/up; while :; do sleep 1; done) & until [ -e ~/up ]; do sleep 0.1; done", "")
	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID})
	groups := func() []string {
		var found []string
		_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, e os.DirEntry, _ error) error {
			if e != nil && e.Name() == x.ID {
				found = append(found, path)
			}
			return nil
		})
		return found
	}
	if len(groups()) == 0 {
		t.Error("the running instance has no cgroup")
	}
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	if left := groups(); len(left) > 0 {
		t.Errorf("left after the stop: %v", left)
	}
	x.Resume()
	x.Prints("cat ~/last", "saved\n")
}
