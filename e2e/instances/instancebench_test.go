//go:build bench

package instances

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const apptainerProgram = "/opt/skerry-tools/apptainer/bin/apptainer"

// instanceBench compares instances with rootless Apptainer, Podman and bare bubblewrap, on one Debian image.
type instanceBench struct {
	devtest.Machines
	registry imagetest.Registry
	image    string
	peers    string // their directory
}

func TestMeasureInstances(t *testing.T) {
	b := instanceBench{registry: imagetest.StartRegistry(t, false)}
	b.image = b.registry.Push(t, "debian:12", imagetest.Debian(t))
	var err error
	b.peers, err = os.MkdirTemp("/var/tmp", "skerry-peers-")
	suitetest.Require(t, "a directory for the peers", err)
	t.Cleanup(func() { _ = os.RemoveAll(b.peers) })
	b.Machines = devtest.NewMachines(t, b.registry.Config()+"\nlimits: {memory: 2GiB}\n", "--log-level", "warn")
	b.Start(&skerryv1.InstanceSpec{Image: b.image})
	b.shell(nil, "mkdir home && chown -R 65534 .")
	b.peer(apptainerProgram + " build --no-https --sandbox debian docker://" + b.image)()
	b.shell(nil, b.podman("pull --tls-verify=false "+b.image))
	t.Cleanup(func() {
		b.shell(nil, b.podman("rm --all --force --time 0")+"; "+b.podman("rmi --all")+"; umount storage/overlay; true")
	})
	for _, row := range []struct {
		name    string
		measure func(instanceBench)
	}{{"start", instanceBench.starts}, {"command", instanceBench.commands}, {"throughput", instanceBench.throughput},
		{"fork", instanceBench.forks}, {"adapter", instanceBench.adapter}, {"episodes", instanceBench.episodes}, {"pull", instanceBench.pulls}, {"idle", instanceBench.idle}} {
		syscall.Sync()
		t.Run(row.name, func(t *testing.T) {
			b := b
			b.T = t
			row.measure(b)
		})
	}
}

func (b instanceBench) run(user *syscall.Credential, argv ...string) string {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.SysProcAttr = b.peers, &syscall.SysProcAttr{Credential: user}
	cmd.Env = []string{"HOME=" + b.peers + "/home", "APPTAINER_CONFIGDIR=" + b.peers + "/home", "PATH=/usr/sbin:/usr/bin:" + filepath.Dir(apptainerProgram)}
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.T.Fatalf("%v: %v: %s", argv, err, out)
	}
	return string(out)
}

func (b instanceBench) shell(user *syscall.Credential, script string) {
	b.run(user, "sh", "-c", script)
}

func (b instanceBench) podman(args string) string {
	return "podman --root " + b.peers + "/storage --runroot " + b.peers + "/run --runtime runc --cgroup-manager cgroupfs --events-backend none " + args
}

const (
	podmanIsolation    = " --network none --ulimit nofile=1024:1024 --ulimit nproc=1024:1024 "
	apptainerIsolation = " --userns --containall --net --network none --writable-tmpfs debian "
)

func peerUser(line string) *syscall.Credential {
	if strings.HasPrefix(line, apptainerProgram) {
		return &syscall.Credential{Uid: 65534, Gid: 65534}
	}
	return nil
}

func (b instanceBench) peer(line string) func() {
	return func() { b.run(peerUser(line), strings.Fields(line)...) }
}

const bareSandbox = "bwrap --ro-bind /usr /usr --symlink usr/lib /lib --symlink usr/lib64 /lib64 --symlink usr/bin /bin --unshare-all --proc /proc --dev /dev --tmpfs /tmp --die-with-parent /bin/true"

// medians alternates the calls, each after a pause, and returns their medians in milliseconds.
func medians(n int, calls ...func()) (result []float64) {
	took := make([][]time.Duration, len(calls))
	for range n + 2 {
		for i, call := range calls {
			time.Sleep(50 * time.Millisecond) // as between an agent's turns
			began := time.Now()
			call()
			took[i] = append(took[i], time.Since(began))
		}
	}
	for _, times := range took {
		result = append(result, slices.Sorted(slices.Values(times[2:]))[n/2].Seconds()*1000)
	}
	return result
}

func (b instanceBench) quickStart() devtest.Machine {
	return b.Adopt(devtest.Succeed(b.T, b.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: b.image}}).Instance.Id)
}

func (b instanceBench) starts() {
	ms := medians(31, func() { b.quickStart().RunTrue() }, b.peer(apptainerProgram+" exec"+apptainerIsolation+"bash -c true"),
		b.peer(b.podman("run"+podmanIsolation+b.image+" bash -c true")))
	b.T.Logf("start to the first result: %.1f ms; Apptainer %.1f ms, Podman %.1f ms; %.2f x Apptainer (budget 0.35)", ms[0], ms[1], ms[2], ms[0]/ms[1])
}

func (b instanceBench) commands() {
	b.peer(apptainerProgram + " instance start" + apptainerIsolation + "peer")()
	defer b.peer(apptainerProgram + " instance stop peer")()
	b.peer(b.podman("run --detach --name peer" + podmanIsolation + b.image + " sleep 1000"))()
	ms := medians(11, b.peer(apptainerProgram+" exec instance://peer bash -c true"), b.peer(b.podman("exec peer bash -c true")))
	syscall.Sync()
	ours := medians(91, b.quickStart().RunTrue, b.peer(bareSandbox))
	b.T.Logf("true in a running instance: %.2f ms; bwrap %.2f ms, Apptainer %.0f ms, Podman %.0f ms; %.2f x bwrap (budget 0.8)", ours[0], ours[1], ms[0], ms[1], ours[0]/ours[1])
}

// perSecond runs each call in a loop of its own.
func perSecond(calls []func()) float64 {
	var done atomic.Int64
	var loops sync.WaitGroup
	began := time.Now()
	for _, call := range calls {
		loops.Go(func() {
			for ; time.Since(began) < 5*time.Second; done.Add(1) {
				call()
			}
		})
	}
	loops.Wait()
	return float64(done.Load()) / time.Since(began).Seconds()
}

func (b instanceBench) throughput() {
	var ours, bare []func()
	for range 8 {
		ours, bare = append(ours, b.quickStart().RunTrue), append(bare, b.peer(bareSandbox))
	}
	commands, sandboxes := perSecond(ours), perSecond(bare)
	b.T.Logf("commands per second, 8 callers: %.0f; 8 bwrap loops %.0f; %.0f%% (budget 100%%)", commands, sandboxes, 100*commands/sandboxes)
}

// Every fork follows a change, so that it cannot reuse a snapshot.
func (b instanceBench) forks() {
	parent := b.quickStart()
	ms := medians(31, func() { parent.Prints("for i in {1..100}; do echo $RANDOM$SRANDOM >/srv/file$i; done", "") }, func() {
		b.Adopt(devtest.Succeed(b.T, b.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: parent.ID}).Instances[0].Id).RunTrue()
	}, func() { b.quickStart().RunTrue() })
	b.T.Logf("fork with 100 changed files, to the first result: %.1f ms; a start %.1f ms; %.2f x (budget 2)", ms[1], ms[2], ms[1]/ms[2])
}

// Each round has a new runner and an empty Podman store.
func (b instanceBench) pulls() {
	var ours, theirs []time.Duration
	for range 3 {
		fresh := devtest.NewMachines(b.T, b.registry.Config())
		b.shell(nil, b.podman("rm --all --force --time 0")+" && "+b.podman("rmi --all")+" && sync")
		began := time.Now()
		fresh.Start(&skerryv1.InstanceSpec{Image: b.image})
		ours = append(ours, time.Since(began))
		syscall.Sync()
		began = time.Now()
		b.peer(b.podman("pull --tls-verify=false " + b.image))()
		theirs = append(theirs, time.Since(began))
	}
	b.T.Logf("pull, unpack and start: %v; podman pull %v; %.2f x (budget 1)", devtest.Middle(ours), devtest.Middle(theirs), devtest.Middle(ours).Seconds()/devtest.Middle(theirs).Seconds())
}

// idle counts the daemon and all its descendants. It lasts long enough for every Go process's periodic collection.
func (b instanceBench) idle() {
	const count, period = 1000, 150 * time.Second
	memory, _ := b.footprint()
	for range count {
		b.quickStart().RunTrue()
	}
	time.Sleep(5 * time.Second) // lets the starts settle
	_, before := b.footprint()
	time.Sleep(period) // the measured time
	total, after := b.footprint()
	b.T.Logf("%d idle instances: %.1f MiB PSS each (budget 8), %.1f%% of one CPU (budget 5%%)", count, (total-memory)/count, 100*(after-before)/period.Seconds())
}

func (b instanceBench) footprint() (mib, cpuSeconds float64) {
	for todo := []int{b.D.Ready.PID}; len(todo) > 0; todo = todo[1:] {
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", todo[0]))
		for _, task := range tasks {
			var nanos float64
			stat, _ := os.ReadFile(task + "/schedstat")
			_, _ = fmt.Sscan(string(stat), &nanos)
			cpuSeconds += nanos / 1e9
			children, _ := os.ReadFile(task + "/children")
			for child := range strings.FieldsSeq(string(children)) {
				pid, _ := strconv.Atoi(child)
				todo = append(todo, pid)
			}
		}
		if p, err := procfs.NewProc(todo[0]); err == nil {
			rollup, _ := p.ProcSMapsRollup()
			mib += float64(rollup.Pss) / (1 << 20)
		}
	}
	if cpuSeconds == 0 {
		b.T.Fatal("the kernel reports no schedstat")
	}
	return mib, cpuSeconds
}

// TestMeasureInstanceWorkspace compares commands in a large workspace with those in an empty one.
func TestMeasureInstanceWorkspace(t *testing.T) {
	for name, d := range map[string]*devtest.Dev{"root": devtest.NewWith(t, []string{"--log-level", "warn"}), "a user with a range": newOrdinaryDev(t, 54380, true)} {
		start := func(agent, fill string) devtest.Machine {
			m := d.MachinesOf(t, agent)
			m.Client().Prints(t, nil, fill, "")
			return m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Workspace: true})
		}
		empty, large := start("empty", "true"), start("large", "for d in d{1..1000}; do mkdir $d; (cd $d; touch f{1..100}); done")
		syscall.Sync()
		write := func(x devtest.Machine) func() { return func() { x.Prints("mkdir -p d1; echo $RANDOM >d1/f1", "") } }
		ms := append(medians(61, empty.RunTrue, large.RunTrue), medians(61, write(empty), write(large))...)
		t.Logf("%s: true takes %.1f ms when empty and %.1f ms with 100,000 files, %.2f x (budget 1.25); one write takes %.1f and %.1f ms", name, ms[0], ms[1], ms[1]/ms[0], ms[2], ms[3])
	}
}
