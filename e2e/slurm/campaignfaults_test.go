//go:build campaign

package slurm

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// fault returns from cause when it is over, with the runner that it concerned.
type fault struct {
	name string
	// prepare, if set, precedes the round's episodes.
	prepare func()
	cause   func() (victim string)
	// marks are the causes that it may give its victim's episodes. Without any, it must cost none.
	marks []string
	// lent says that the round's image is loaded on demand.
	lent bool
}

// permanent is a runner with a disk and a memory limit of its own.
type permanent struct {
	name, cgroup string
	disk         *devtest.FaultyDisk
	process      *os.Process
	kill         func()
}

const runnerMiB = 1024

func (c *campaign) addRunner(name string) {
	r := &permanent{name: name, cgroup: devtest.JobCgroup(c.t, runnerMiB), disk: devtest.MountFaultyDisk(c.t, c.home+"/"+name)}
	c.t.Cleanup(c.killJobs)
	c.check(os.Chown(c.home+"/"+name, c.uid, c.uid))
	c.run(fmt.Sprintf("cat images.yaml >%s.yaml; runnerd join %s --token $(skerry cluster join-token --runner) --name %[1]s --data-dir %[1]s/data --config %[1]s.yaml", name, c.api.Endpoint))
	c.startRunner(r)
	c.runners = append(c.runners, r)
}

func (c *campaign) startRunner(r *permanent) {
	cmd := c.rootCommand(fmt.Sprintf("echo $$ >%s/cgroup.procs; export HOME=%s; cd; "+
		"exec setpriv --reuid %d --regid %[3]d --clear-groups runnerd --config %s.yaml --metrics-listen 127.0.0.1:0", r.cgroup, c.home, c.uid, r.name))
	r.kill = c.start(r.name, cmd)
	r.process = cmd.Process
	c.await("skerry runner list | grep '^" + r.name + " .* up'")
}

func (c *campaign) faults() []fault {
	outage := func(name string, kill *func(), start func(), d time.Duration) fault {
		return fault{name: name, cause: func() string {
			(*kill)()
			time.Sleep(d)
			start()
			return ""
		}}
	}
	registry := func(f imagetest.Fault, d time.Duration) fault {
		return fault{name: "registry " + string(f), prepare: func() { c.registry.Set(f) }, cause: func() string {
			time.Sleep(d)
			c.registry.Set(imagetest.NoFault)
			return ""
		}}
	}
	ended := []string{ending.PilotEnded}
	scancel := fault{name: "scancel", marks: ended, cause: c.onPilot(func(p *skerryv1.Pilot) { c.run("scancel " + p.Job.Id) })}
	crash := fault{name: "runner crash", cause: c.onRunner(func(r *permanent) {
		r.kill()
		time.Sleep(5 * time.Second)
		c.startRunner(r)
	})}
	return []fault{
		outage("coordinator outage", &c.killCoordinator, c.startCoordinator, 100*time.Second),
		outage("coordinator crash", &c.killCoordinator, c.startCoordinator, 0),
		outage("storage crash", &c.killStore, c.startStore, 5*time.Second),
		registry(imagetest.Refuse, 4*time.Second), registry(imagetest.Throttle, 20*time.Second), registry(imagetest.CutBlobs, 4*time.Second),
		crash, crash, scancel, scancel, c.longQueue(),
		{name: "patient drain", cause: c.onRunner(c.drain("5m"))},
		{name: "pilot stop", cause: c.onPilot(func(p *skerryv1.Pilot) { c.run("skerry slurm stop " + p.Name) })},
		{name: "hard drain", marks: []string{ending.Drain}, cause: c.onRunner(c.drain("0s"))},
		{name: "time limit", marks: ended, cause: c.onPilot(func(p *skerryv1.Pilot) {
			c.root("scontrol update job=" + p.Job.Id + " EndTime=now+100; scancel --batch --signal=USR1 " + p.Job.Id) // within the handover
		})},
		{name: "pilot killed", marks: []string{ending.RunnerLost, ending.Lost, ending.FilesLost}, cause: c.onPilot(c.killPilot)},
		{name: "disk errors", marks: []string{ending.HostDisk}, cause: c.onRunner(func(r *permanent) {
			r.disk.Fail()
			time.Sleep(25 * time.Second)
			r.disk.Repair()
		})},
		{name: "cleaner", marks: []string{ending.ImageDamaged}, cause: c.onRunner(func(r *permanent) {
			c.root("(find " + c.home + "/" + r.name + " -name instances -prune -o -path '*/data/answer' -print -exec rm {} + || true) | grep answer")
		})},
		{name: "memory", marks: []string{ending.HostMemory}, cause: c.onRunner(func(r *permanent) {
			// Another program on the host grows until it is killed, after the tasks.
			c.root(fmt.Sprintf("(echo $BASHPID >%s/cgroup.procs; exec dd if=/dev/zero of=/dev/null bs=%dM count=1) || true", r.cgroup, runnerMiB))
		})},
		outage("provisioner crash", &c.killProvisioner, c.provision, 5*time.Second),
	}
}

func (c *campaign) drain(deadline string) func(*permanent) {
	return func(r *permanent) {
		c.run("skerry runner drain " + r.name + " --deadline " + deadline + "; skerry runner uncordon " + r.name)
	}
}

// longQueue leaves the pool without a pilot for 80 s.
func (c *campaign) longQueue() fault {
	return fault{name: "queue", prepare: func() {
		c.root("scontrol update partition=main state=down")
		c.stopPilots()
	}, cause: func() string {
		time.Sleep(80 * time.Second)
		c.root("scontrol update partition=main state=up")
		return ""
	}}
}

func (c *campaign) pilots() []*skerryv1.Pilot {
	return c.untilPool("the pool", func(*skerryv1.Pool) bool { return true }).Pilots
}

func (c *campaign) stopPilots() {
	for _, p := range c.pilots() {
		c.run("skerry slurm stop " + p.Name)
	}
}

// killPilot is a node's power failure. A site's epilog then removes the job's scratch files.
func (c *campaign) killPilot(p *skerryv1.Pilot) {
	pids := c.root("scontrol listpids " + p.Job.Id + " | awk 'NR > 1 { print $1 }' | xargs")
	dir := c.root("ps -ww -o args -p '" + pids + "' | grep pilot-daemon | grep -o '" + c.scratch + "/[^/]*'")
	c.root("kill -STOP " + pids + " || true; kill -KILL " + pids + " || true")
	waittest.Until(c.t, "the removal of its files", func() bool { return os.RemoveAll(dir) == nil })
}

// busy returns a runner whose name has a prefix. Each running instance gives its runner one chance.
func (c *campaign) busy(prefix string) (name string) {
	draw := c.random.Float64()
	waittest.Until(c.t, "an instance on "+prefix, func() bool {
		list := &skerryv1.ListInstancesResponse{}
		c.json("ann instance list --state running --json", list)
		found := slices.DeleteFunc(list.Instances, func(in *skerryv1.Instance) bool { return !strings.HasPrefix(in.Runner, prefix) })
		if len(found) > 0 {
			name = found[int(draw*float64(len(found)))].Runner
		}
		return name != ""
	})
	return name
}

func (c *campaign) onRunner(f func(*permanent)) func() string {
	return func() string {
		name := c.busy("r")
		f(c.runners[slices.IndexFunc(c.runners, func(r *permanent) bool { return r.name == name })])
		return name
	}
}

func (c *campaign) onPilot(f func(*skerryv1.Pilot)) func() string {
	return func() string {
		name, all := c.busy("work"), c.pilots()
		f(all[slices.IndexFunc(all, func(p *skerryv1.Pilot) bool { return p.Name == name })])
		return name
	}
}
