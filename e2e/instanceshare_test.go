package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI10CommandsInInstancesTakeNoSlots(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "slots: 2")
	c, paused, x := m.client(), m.start(nil), m.start(nil)
	for _, in := range []machine{paused, paused, x, x} {
		id := c.start(t, "echo up; sleep 1000", in.options()).Id
		m.d.eventually("the server runs", func() bool { return c.log(t, id, "") != "" })
	}
	succeed(t, m.api().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: paused.id})
	for range 2 { // also after the daemon has found them again
		x.prints("echo short", "short\n")
		m.client().prints(t, nil, "echo plain", "plain\n")
		m.d.stop()
		m.d.start()
	}
}

func TestI10EachInstanceKeepsAServer(t *testing.T) {
	t.Parallel()
	d := newMachines(t, "slots: 8", "--log-level", "warn").d
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	spec := &skerryv1.InstanceSpec{Image: ann.load("box", imagetest.Busybox(t)), TimeoutS: 3600}
	c, all := ann.client(), make([]machine, suitetest.Size(10, 1000))
	for i := range all {
		all[i] = ann.start(spec)
		o := all[i].options()
		o.TimeoutS = 3600
		c.start(t, "echo "+all[i].id+" >/tmp/id; exec httpd -f -p 127.0.0.1:8000 -h /tmp", o)
	}
	for _, x := range all {
		x.prints("until wget -qO- http://127.0.0.1:8000/id 2>/dev/null; do sleep 0.05; done", x.id+"\n")
	}
	bob.client().prints(t, nil, "echo plain", "plain\n")
	bob.start(nil).prints("echo short", "short\n")
	d.eventually("only the servers run", func() bool {
		return strings.Contains(d.metrics(), "\nskerry_runner_executions_without_slot "+strconv.Itoa(len(all))+"\n")
	})
}

func TestI10AnAgentCannotTakeAllInstances(t *testing.T) {
	t.Parallel()
	d := newMachines(t, "instances: {max: 4}").d
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	stopped := ann.start(nil)
	succeed(t, ann.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: stopped.id})
	for range 3 {
		ann.start(nil)
	}
	refuse(t, ann.api().StartInstance, &skerryv1.StartInstanceRequest{}, problem.LimitExceeded, "instances.reserve_percent")
	refuse(t, ann.api().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: stopped.id}, problem.LimitExceeded, "instances.reserve_percent")
	bob.start(nil).prints("echo share", "share\n")
	refuse(t, bob.api().StartInstance, &skerryv1.StartInstanceRequest{}, problem.LimitExceeded, "4 instances on this runner (instances.max)")
}

func TestI10APoolGrowsWhenOnlyTheReserveIsLeft(t *testing.T) {
	t.Parallel()
	s := newPoolSite(t, cpuPool())
	ada, bob := s.tenant("ada"), s.tenant("bob")
	s.pilot("cpu", "instances: {max: 3}\n")
	for range 2 {
		ada.instance(&skerryv1.StartInstanceRequest{Runner: "cpu"})
	}
	refuse(t, ada.StartInstance, &skerryv1.StartInstanceRequest{Runner: "cpu", WaitMs: ms(300 * time.Millisecond)}, problem.WaitingForPilot, "a pilot")
	s.awaitDemand("cpu", 0, 1)
	bob.instance(&skerryv1.StartInstanceRequest{Runner: "cpu"})
	ada.deleteAll() // before the pilot ends
	bob.deleteAll()
}

func TestI10AFamilysInstancesShareOneCPUWeight(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	d.requireCgroups()
	groupOf := func(x machine) (parent string) {
		_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, e os.DirEntry, _ error) error {
			if e != nil && e.Name() == x.id {
				files, _ := filepath.Glob(path + "/cpu.[sw][he]*") // shares or weight
				if members, _ := os.ReadFile(path + "/cgroup.procs"); len(files) > 0 && len(members) > 0 {
					parent = filepath.Dir(path)
				}
			}
			return nil
		})
		return parent
	}
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	var groups []string
	for _, x := range []machine{ann.start(nil), ann.start(&skerryv1.InstanceSpec{Cpus: 1}), bob.start(nil)} {
		x.prints("sleep 1000 &", "")
		groups = append(groups, groupOf(x))
	}
	if groups[0] == "" || groups[0] != groups[1] || groups[2] == groups[0] || filepath.Dir(groups[2]) != filepath.Dir(groups[0]) {
		t.Errorf("the CPU cgroups of ann, ann and bob are in %q", groups)
	}
}

// newOrdinaryDev starts skerry dev as a user that nothing else has, with a subuid range or without.
func newOrdinaryDev(t *testing.T, uid int, ranged bool) *dev {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can start the daemon as another user")
	}
	dir, err := os.MkdirTemp("", "ordinary")
	if err != nil {
		t.Fatal(err)
	}
	script := `cp "${1%/*}"/skerry "${1%/*}"/skerry-dev "${1%/*}"/runnerd-shim "$0"; chown UID "$0"; shift;`
	if ranged {
		script += `echo UID:1173741824:65536 >"$0/ids"; mount --bind "$0/ids" /etc/subuid; mount --bind "$0/ids" /etc/subgid
			echo ordinary:x:UID:UID::/:/bin/sh | cat /etc/passwd - >"$0/passwd"; mount --bind "$0/passwd" /etc/passwd;`
	}
	script = strings.ReplaceAll(script+`exec setpriv --reuid UID --regid UID --clear-groups "$0/skerry" "$@"`, "UID", strconv.Itoa(uid))
	d := &dev{t: t, dir: dir, wrapper: []string{"unshare", "--mount", "sh", "-ec", script, dir}}
	t.Cleanup(func() { d.kill(); d.removeData(dir) })
	d.start()
	return d
}

func TestI10AnAgentCannotTakeAllOfInotify(t *testing.T) {
	t.Parallel()
	const takeAll = `python3 -c '
import ctypes, os, time
libc, full = ctypes.CDLL(None), False
while not full:  # each process has few descriptors
    full = any(libc.inotify_init() < 0 for _ in range(100))
    if os.fork() == 0:
        time.sleep(1000)
    os.closerange(3, 200)'`
	for i, mode := range []string{"single", "range"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			d := newOrdinaryDev(t, 54378+i, mode == "range")
			ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
			box := func(m machines) machine {
				return m.start(&skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t)), Workspace: true})
			}
			own, other := box(ann), box(bob)
			if in := own.get(); in.RootMode != mode {
				t.Fatalf("%v", in)
			}
			ann.start(nil).prints(takeAll, "")
			ann.start(nil).prints(takeAll, "")
			refuse(t, ann.files().WatchInstanceFiles, &skerryv1.WatchInstanceFilesRequest{InstanceId: own.id, Path: "/etc"}, problem.LimitExceeded, "inotify")
			succeed(t, bob.files().WatchInstanceFiles, &skerryv1.WatchInstanceFilesRequest{InstanceId: other.id, Path: "/etc"})
			const works = `python3 -c 'import ctypes; print(ctypes.CDLL(None).inotify_init() >= 0)'`
			ann.client().prints(t, nil, works, "False\n")
			bob.client().prints(t, nil, works, "True\n")

			// Only what has changed is given back to the workspace's user.
			other.prints("mkdir -p a/b; echo 1 >a/b/f", "")
			other.prints("true", "")
			other.prints("mkdir -m 700 a/b/new; echo 2 >a/b/new/f; chown -R app a/b/new a/b/f; mv a/b a/c", "")
			bob.client().prints(t, nil, "echo 3 | tee -a a/c/f >>a/c/new/f; cat a/c/f a/c/new/f", "1\n3\n2\n3\n")
		})
	}
}
