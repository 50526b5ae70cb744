//go:build long

package slurm

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var disposable = flag.Bool("disposable", false, "let Slurm change this machine's cgroup v2 hierarchy, as in the test VM")

const cgroupPlugins = `ProctrackType=proctrack/cgroup
TaskPlugin=task/cgroup
JobContainerType=job_container/tmpfs
PrologFlags=Contain`

// nestCgroups runs its arguments in a cgroup v1 namespace whose root is a new child of this process's cgroups.
const nestCgroups = `#!/bin/bash -e
for controllers in $(cut -d: -f2 /proc/self/cgroup | grep -E 'cpuset|cpuacct|memory|devices|freezer'); do
	parent=/sys/fs/cgroup/$controllers$(sed -n "s/^[0-9]*:$controllers://p" /proc/self/cgroup)
	group=$(mktemp -d "$parent/skerry-slurm.XXXXXX")
	chmod 755 "$group"
	echo "$group" >>cgroups
	[ "$controllers" != cpuset ] || for file in cpus mems; do cat "$parent/cpuset.$file" >"$group/cpuset.$file"; done
	echo $$ >"$group/cgroup.procs"
	export NESTED="$NESTED $controllers"
done
exec unshare --cgroup --mount bash -ec '
	mount -t tmpfs -o mode=755 none /sys/fs/cgroup
	for controllers in $NESTED; do
		mkdir "/sys/fs/cgroup/$controllers"
		mount -t cgroup -o "$controllers" none "/sys/fs/cgroup/$controllers"
		[[ $controllers != *,* ]] || ln -s "$controllers" /sys/fs/cgroup/cpuacct
	done
	exec "$@"' nested "$@"
`

const unnestCgroups = `[ -e cgroups ] || exit 0
for group in $(cat cgroups); do
	[ ! -e "$group" ] || find "$group" -name cgroup.procs -exec cat {} + | xargs -r kill -KILL || true
	[ ! -e "$group" ] || find "$group" -depth -type d -exec rmdir {} +
done`

const cdiSpec = `{"cdiVersion": "0.5.0", "kind": "example.com/npu", "devices": [
{"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/chip0", "hostPath": "DIR/npu0"}]}},
{"name": "1", "containerEdits": {"deviceNodes": [{"path": "/dev/chip1", "hostPath": "DIR/npu1"}]}}]}`

// confinedSite has two CPUs, and two devices of a GRES that only a cgroup assigns.
func confinedSite(t *testing.T) (s *site, gres string) {
	c := configureCluster(t, cgroupPlugins)
	cgroupConf := "ConstrainCores=yes\nConstrainDevices=yes\nConstrainRAMSpace=yes\nConstrainSwapSpace=yes\n"
	if _, err := os.Stat("/sys/fs/cgroup/devices/tasks"); err == nil {
		cgroupConf += "CgroupPlugin=cgroup/v1\n"
		c.write(c.dir+"/nest", nestCgroups)
		t.Cleanup(func() {
			waittest.Until(c.t, "the cgroups' removal", func() bool { return c.rootCommand(unnestCgroups).Run() == nil })
		})
	} else if *disposable {
		cgroupConf += "CgroupPlugin=cgroup/v2\nIgnoreSystemd=yes\nEnableControllers=yes\n"
		// slurmd refuses a cgroup that has processes of another PID namespace.
		c.write(c.dir+"/nest", `#!/bin/sh -e
mkdir /sys/fs/cgroup/slurmd
echo $$ >/sys/fs/cgroup/slurmd/cgroup.procs
exec "$@"`)
	} else {
		t.Skip("needs cgroup v1; make test-slurm-vm runs it with cgroup v2")
	}
	c.slurmd = "./nest " + c.slurmd
	c.write(c.dir+"/cgroup.conf", cgroupConf)
	c.write(c.dir+"/job_container.conf", "AutoBasePath=true\nBasePath="+c.dir+"/containers\n")
	c.write(c.dir+"/cdi/npu.json", strings.ReplaceAll(cdiSpec, "DIR", c.dir))
	// The first device must not be /dev/null, which Slurm would then deny to the pilot.
	c.root(`sed -i '/^TaskProlog/d; s/CPUs=4/CPUs=2/' slurm.conf; rm npu0; mknod npu0 c 1 7; chmod 666 npu0 npu1`)
	gres = "npu"
	if c.root("slurmd -V | grep -o '[0-9.]*$'") < "23.02" { // it constrains only a GRES that has a plugin
		gres = "gpu"
		c.root("sed -i 's/=npu/=gpu/' slurm.conf gres.conf")
	}
	c.boot()
	s = siteOf(c)
	s.write(s.home+"/pilot.yaml", "npu: {drivers: [cdi], cdi: {dirs: ["+s.dir+"/cdi]}}\nenvironments: {offline: true}\n")
	s.write(s.home+"/pools.yaml", "interval: 1s\npools:\n  work: {runnerd_config: pilot.yaml, gres: "+gres+", memory: 768M, handover: 30s, "+lasting+"}\n")
	return s, gres
}

func TestSlurmFaultCgroups(t *testing.T) {
	t.Parallel()
	s, gres := confinedSite(t)
	other := s.occupy("--gres=" + gres)
	s.want("sbatch --quiet --wait --gres="+gres+" --output=allowed --wrap='for n in 0 1; do ! test -r "+s.dir+"/npu$n || echo $n; done'; cat allowed", "1")
	s.provision()
	s.want("ann sh --wait 4m --npu 1 'nproc; ls /dev/chip*; head -c 3 /dev/chip1 | wc -c'", "1\n/dev/chip1\n3")
	s.run("scancel " + other)
	pilot := s.up()
	execution := s.run("ann sh --background 'echo partial >second; setsid sleep 1000 & sleep 1000'")
	s.await("ann file cat --live second | grep partial")
	s.checkContainment(pilot)

	daemon := s.daemon()
	s.checkMemory()
	s.root("scontrol update job=" + pilot.Job.Id + " TimeLimit=600")
	s.untilPool("the new end", func(p *skerryv1.Pool) bool {
		return len(p.Pilots) == 1 && p.Pilots[0].Expires.AsTime().Sub(pilot.Expires.AsTime()).Hours() > 8
	})
	s.root("scontrol suspend " + pilot.Job.Id)
	waittest.Until(t, "the job is frozen", func() bool { return frozen(daemon) })
	s.root("scontrol resume " + pilot.Job.Id)
	s.want("ann sh --concurrent --wait 4m 'cat second'", "partial")
	if s.execution(execution, skerryv1.StateRunning); s.daemon() != daemon {
		t.Error("the daemon was restarted")
	}

	s.run("scancel " + pilot.Job.Id)
	s.ended(pilot.Name, "CANCELLED")
	s.empty()
	s.wantVerdict(execution, "ALLOCATION_ENDED", "CANCELLED")
	s.want("ann file cat second", "partial")
}

// frozen asks the cgroup, because a process that waits for its disk has the same state.
func frozen(pid int) bool {
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	for line := range strings.FieldsSeq(string(groups)) {
		fields := strings.SplitN(line, ":", 3)
		dir := filepath.Join("/sys/fs/cgroup", fields[1], fields[2])
		v1, _ := os.ReadFile(dir + "/freezer.state")
		v2, _ := os.ReadFile(dir + "/cgroup.events")
		if string(v1) == "FROZEN\n" || strings.Contains(string(v2), "frozen 1") {
			return true
		}
	}
	return false
}

// checkContainment expects the scratch directory in the job's private /tmp, and each process in the job's cgroup.
func (s *site) checkContainment(pilot *skerryv1.Pilot) {
	s.t.Helper()
	s.root(fmt.Sprintf(`cd /proc/%d/root; set -- tmp/skerry-pilot-*; [ -d "$1" ]; [ ! -e "/$1" ]`, s.daemon()))
	sleepers := 0
	for pid, line := range s.jobProcesses() {
		groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		if err == nil && line != "" && !strings.Contains(string(groups), "/job_") {
			s.t.Errorf("%s is outside the job:\n%s", line, groups)
		}
		if line == "sleep 1000 " && strings.Contains(string(groups), "/job_"+pilot.Job.Id+"/") {
			sleepers++
		}
	}
	if sleepers != 2 {
		s.t.Errorf("the job's cgroup has %d of the command's 2 processes", sleepers)
	}
}

// checkMemory expects that each command which exceeds the job's memory gets its own verdict.
func (s *site) checkMemory() {
	s.t.Helper()
	const hog = `python3 -c "b'x' * (1 << 30)"`
	for _, c := range [][2]string{
		{hog, skerryv1.VerdictOOMKilled},
		{hog + "; exit", skerryv1.VerdictOOMKilled},
		{"kill -KILL $$", skerryv1.VerdictSignaled},
		{"head -c 1G /dev/zero >/dev/shm/file || head -c 1G /dev/zero >/tmp/file", skerryv1.VerdictExited},
	} {
		s.write(s.home+"/command", c[0])
		e := s.execution(s.run(`ann sh --concurrent --background "$(cat command)"`), "")
		if e.Verdict.GetKind() != c[1] || c[1] == skerryv1.VerdictExited && strings.Count(e.Stderr.GetText(), "No space left") != 2 {
			s.t.Errorf("%s ended as %v, want %s", c[0], e, c[1])
		}
	}
}
