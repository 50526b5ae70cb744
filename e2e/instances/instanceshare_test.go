package instances

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestI10CommandsInInstancesTakeNoSlots(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "slots: 2")
	c, paused, x := m.Client(), m.Start(nil), m.Start(nil)
	for _, in := range []devtest.Machine{paused, paused, x, x} {
		id := c.Start(t, "echo up; sleep 1000", in.Options()).Id
		m.D.Eventually("the server runs", func() bool { return c.Log(t, id, "") != "" })
	}
	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: paused.ID})
	for range 2 { // also after the daemon has found them again
		x.Prints("echo short", "short\n")
		m.Client().Prints(t, nil, "echo plain", "plain\n")
		m.D.Stop()
		m.D.Start()
	}
}

func TestI10EachInstanceKeepsAServer(t *testing.T) {
	t.Parallel()
	d := devtest.NewMachines(t, "slots: 8", "--log-level", "warn").D
	ann, bob := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
	spec := &skerryv1.InstanceSpec{Image: ann.Load("box", imagetest.Busybox(t)), TimeoutS: 3600}
	c, all := ann.Client(), make([]devtest.Machine, suitetest.Size(10, 1000))
	for i := range all {
		all[i] = ann.Start(spec)
		o := all[i].Options()
		o.TimeoutS = 3600
		c.Start(t, "echo "+all[i].ID+" >/tmp/id; exec httpd -f -p 127.0.0.1:8000 -h /tmp", o)
	}
	for _, x := range all {
		x.Prints("until wget -qO- http://127.0.0.1:8000/id 2>/dev/null; do sleep 0.05; done", x.ID+"\n")
	}
	bob.Client().Prints(t, nil, "echo plain", "plain\n")
	bob.Start(nil).Prints("echo short", "short\n")
	d.Eventually("only the servers run", func() bool {
		return strings.Contains(d.Metrics(), "\nskerry_runner_executions_without_slot "+strconv.Itoa(len(all))+"\n")
	})
}

func TestI10AnAgentCannotTakeAllInstances(t *testing.T) {
	t.Parallel()
	d := devtest.NewMachines(t, "instances: {max: 4}").D
	ann, bob := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
	stopped := ann.Start(nil)
	devtest.Succeed(t, ann.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: stopped.ID})
	for range 3 {
		ann.Start(nil)
	}
	devtest.Refuse(t, ann.API().StartInstance, &skerryv1.StartInstanceRequest{WaitMs: new(uint32(0))}, problem.LimitExceeded, "instances.reserve_percent")
	devtest.Refuse(t, ann.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: stopped.ID}, problem.LimitExceeded, "instances.reserve_percent")
	bob.Start(nil).Prints("echo share", "share\n")
	devtest.Refuse(t, bob.API().StartInstance, &skerryv1.StartInstanceRequest{WaitMs: new(uint32(0))}, problem.LimitExceeded, "4 instances on runner local (instances.max)")
}

// A ticket that the leader does not know holds the agent's later starts back, so no runner has refused them.
func TestI10AStartBehindOthersNamesTheLimit(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "instances: {max: 1}")
	m.Start(nil)
	queue := skerryv1connect.NewStartQueueServiceClient(m.HTTP())
	devtest.Succeed(t, queue.AwaitTurns, &skerryv1.AwaitTurnsRequest{Tickets: []uint64{1}, WaitedMs: []uint64{60_000}})
	for _, key := range []string{"", "", "key", "key"} { // a runner checks only the first call of each
		req := &skerryv1.StartInstanceRequest{IdempotencyKey: key, WaitMs: new(uint32(0))}
		devtest.Refuse(t, m.API().StartInstance, req, problem.LimitExceeded, "1 instances on runner local (instances.max)")
	}
}

//skerry:test exempt=restarted: it does not repeat its refused start, as a client does, so a new leader cannot know of it
func TestI10APoolGrowsWhenOnlyTheReserveIsLeft(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada, bob := newTenant(s.Apart, "ada"), newTenant(s.Apart, "bob")
	s.Pilot("cpu", "instances: {max: 3}\n")
	for range 2 {
		ada.instance(&skerryv1.StartInstanceRequest{Runner: "cpu"})
	}
	devtest.Refuse(t, ada.StartInstance, &skerryv1.StartInstanceRequest{Runner: "cpu", WaitMs: devtest.Millis(300 * time.Millisecond)}, problem.WaitingForPilot, "a pilot")
	s.AwaitDemand("cpu", 0, 1)
	bob.instance(&skerryv1.StartInstanceRequest{Runner: "cpu"})
	ada.deleteAll() // before the pilot ends
	bob.deleteAll()
}

func TestI10AFamilysInstancesShareOneCPUWeight(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	d.RequireCgroups()
	groupOf := func(x devtest.Machine) (parent string) {
		_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, e os.DirEntry, _ error) error {
			if e != nil && e.Name() == x.ID {
				files, _ := filepath.Glob(path + "/cpu.[sw][he]*") // shares or weight
				if members, _ := os.ReadFile(path + "/cgroup.procs"); len(files) > 0 && len(members) > 0 {
					parent = filepath.Dir(path)
				}
			}
			return nil
		})
		return parent
	}
	ann, bob := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
	var groups []string
	for _, x := range []devtest.Machine{ann.Start(nil), ann.Start(&skerryv1.InstanceSpec{Cpus: 1}), bob.Start(nil)} {
		x.Prints("sleep 1000 &", "")
		groups = append(groups, groupOf(x))
	}
	if groups[0] == "" || groups[0] != groups[1] || groups[2] == groups[0] || filepath.Dir(groups[2]) != filepath.Dir(groups[0]) {
		t.Errorf("the CPU cgroups of ann, ann and bob are in %q", groups)
	}
}

// newOrdinaryDev starts skerry dev as a user that nothing else has, with a subuid range or without.
func newOrdinaryDev(t *testing.T, uid int, ranged bool, args ...string) *devtest.Dev {
	t.Helper()
	return newDevInGroups(t, uid, ranged, "--clear-groups", args...)
}

// newDevInGroups takes setpriv's option for the supplementary groups.
func newDevInGroups(t *testing.T, uid int, ranged bool, groups string, args ...string) *devtest.Dev {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can start the daemon as another user")
	}
	dir, err := os.MkdirTemp("", "ordinary")
	if err != nil {
		t.Fatal(err)
	}
	script := `cp --remove-destination "${1%/*}"/skerry "${1%/*}"/skerry-dev "${1%/*}"/runnerd-shim "$0"; chown UID "$0"; shift;`
	if ranged {
		script += `echo UID:1173741824:65536 >"$0/ids"; mount --bind "$0/ids" /etc/subuid; mount --bind "$0/ids" /etc/subgid
			echo ordinary:x:UID:UID::/:/bin/sh | cat /etc/passwd - >"$0/passwd"; mount --bind "$0/passwd" /etc/passwd;`
	}
	script = strings.ReplaceAll(script+`exec setpriv --reuid UID --regid UID `+groups+` "$0/skerry" "$@"`, "UID", strconv.Itoa(uid))
	d := &devtest.Dev{T: t, Dir: dir, Wrapper: []string{"unshare", "--mount", "sh", "-ec", script, dir}, Args: args}
	t.Cleanup(func() { d.Kill(); d.RemoveData(dir) })
	d.Start()
	return d
}

const takeAllInotify = `python3 -c '
import ctypes, os, time
libc, full = ctypes.CDLL(None), False
while not full:  # each process has few descriptors
    full = any(libc.inotify_init() < 0 for _ in range(100))
    if os.fork() == 0:
        time.sleep(1000)
    os.closerange(3, 200)'`

func TestI10AnAgentCannotTakeAllOfInotify(t *testing.T) {
	t.Parallel()
	for i, mode := range []string{"single", "range"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			d := newOrdinaryDev(t, 54378+i, mode == "range")
			ann, bob := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob")
			box := func(m devtest.Machines) devtest.Machine {
				return m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Workspace: true})
			}
			own, other := box(ann), box(bob)
			if in := own.Get(); in.RootMode != mode {
				t.Fatalf("%v", in)
			}
			ann.Start(nil).Prints(takeAllInotify, "")
			ann.Start(nil).Prints(takeAllInotify, "")
			devtest.Refuse(t, ann.Files().WatchInstanceFiles, &skerryv1.WatchInstanceFilesRequest{InstanceId: own.ID, Path: "/etc"}, problem.LimitExceeded, "inotify")
			devtest.Succeed(t, bob.Files().WatchInstanceFiles, &skerryv1.WatchInstanceFilesRequest{InstanceId: other.ID, Path: "/etc"})
			const works = `python3 -c 'import ctypes; print(ctypes.CDLL(None).inotify_init() >= 0)'`
			ann.Client().Prints(t, nil, works, "False\n")
			bob.Client().Prints(t, nil, works, "True\n")

			// Only what has changed is given back to the workspace's user.
			other.Prints("mkdir -p a/b; echo 1 >a/b/f", "")
			other.Prints("true", "")
			other.Prints("mkdir -m 700 a/b/new; echo 2 >a/b/new/f; chown -R app a/b/new a/b/f; mv a/b a/c", "")
			bob.Client().Prints(t, nil, "echo 3 | tee -a a/c/f >>a/c/new/f; cat a/c/f a/c/new/f", "1\n3\n2\n3\n")
		})
	}
}

func TestI10ARestartGivesNoSecondShareOfInotify(t *testing.T) {
	t.Parallel()
	const works = `python3 -c 'import ctypes; print(ctypes.CDLL(None).inotify_init() >= 0)'`
	for i, survivor := range []string{"instance", "instance with a range", "command"} {
		t.Run(survivor, func(t *testing.T) {
			t.Parallel()
			d := newOrdinaryDev(t, 54478+i, survivor == "instance with a range")
			ann, bob, eve := d.MachinesOf(t, "ann"), d.MachinesOf(t, "bob"), d.MachinesOf(t, "eve")
			bob.Start(nil).Prints("true", "")
			if survivor == "command" {
				id := ann.Client().Start(t, takeAllInotify+"; echo full; sleep 1000", &skerryv1.RunOptions{Concurrent: new(true)}).Id
				d.Eventually("the command has its share", func() bool { return ann.Client().Log(t, id, "stdout") != "" })
			} else {
				ann.Start(nil).Prints(takeAllInotify, "")
			}
			for _, end := range []func(){d.Kill, d.Stop} {
				end()
				d.Start()
				// bob has a sandbox from before the restart, and eve has none. Neither may get ann's namespace.
				eve.Client().Prints(t, nil, works, "True\n")
				bob.Client().Prints(t, nil, works, "True\n")
				ann.Client().Prints(t, &skerryv1.RunOptions{Concurrent: new(true)}, works, "False\n")
			}
		})
	}
}
