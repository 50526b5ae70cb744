package hostmemory

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/sandbox/supervisor"
)

const mib = 1 << 20

// job has 1000 MiB on a large host, and uses 900. The daemon is in its cgroup job/step/task.
type job struct {
	t *testing.T
	system
	counter string
}

func (j job) write(name, format string, args ...any) {
	path := filepath.Join(string(j.system), name)
	if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o644) != nil {
		j.t.Fatal("cannot write", path)
	}
}

func (j job) process(pid, parent, mibs int) {
	j.write(fmt.Sprint("proc/", pid, "/status"), "Name:\tx\nPPid:\t%d\nRssAnon:\t  %d kB\nRssFile:\t999999 kB\n", parent, mibs<<10)
}

func (j job) count(n int) { j.write(j.counter, "oom_kill_disable 0\noom_kill %d\n", n) }

func (j job) startDaemon() *Kills {
	return NewKills(j.allocation(), filepath.Join(string(j.system), "kills.json"))
}

func inJobs(t *testing.T, test func(*testing.T, job)) {
	for _, c := range []struct{ own, dir, limit, stat, counter string }{
		{"4:memory:/job/step/task\n0::/\n", "sys/fs/cgroup/memory/job", "memory.limit_in_bytes", "total_", "/step/task/memory.oom_control"},
		{"0::/job/step/task\n", "sys/fs/cgroup/job", "memory.max", "", "/step/memory.events"},
	} {
		synctest.Test(t, func(t *testing.T) {
			j := job{t, system(t.TempDir()), c.dir + c.counter}
			j.write("proc/self/cgroup", "%s", c.own)
			j.write("proc/meminfo", "MemTotal:  99000000 kB\nMemAvailable:  90000000 kB\n")
			for _, dir := range []string{"", "/step", "/step/task"} {
				j.write(c.dir+dir+"/cgroup.procs", "10\n11\n20\n21\n30\n31\n")
			}
			j.write(c.dir+"/"+c.limit, "%d\n", 1000*mib)
			j.write(c.dir+"/memory.stat", "%[1]sactive_anon %[2]d\n%[1]sinactive_anon %[2]d\n%[1]sactive_file %[3]d\n", c.stat, 450*mib, 90*mib)
			j.count(2)
			for init, size := range map[int]int{10: 400, 20: 300, 30: 200} {
				j.process(init, 1, 0)
				j.process(init+1, init, size)
			}
			test(t, j)
		})
	}
}

func TestFreeMemoryIsTheJobs(t *testing.T) {
	inJobs(t, func(t *testing.T, j job) {
		if a := j.allocation(); a.Size != 1000*mib || a.Free() != 100*mib {
			t.Errorf("%d of %d", a.Free(), a.Size)
		}
		if _, free := NewGauge(j.allocation(), 1000*mib, "").Room(); free != 100*mib-codeBytes {
			t.Errorf("with the whole job: %d free", free)
		}
		j.write("proc/self/cgroup", "")
		g := NewGauge(j.allocation(), 750*mib, "")
		sizes := g.Sizes([]int{10, 20})
		if _, free := g.Room(); free != 50*mib || sizes[20] != 300*mib {
			t.Errorf("without cgroups: %d free, sizes %v", free, sizes)
		}
	})
}

func TestOOMKillsInASharedCgroup(t *testing.T) {
	inJobs(t, func(t *testing.T, j job) {
		k, began := j.startDaemon(), time.Now()
		killed := supervisor.Exit{Kind: supervisor.KindSignaled, Signal: "SIGKILL"}
		blamed := func(exit supervisor.Exit, started time.Time) bool {
			exit.Started, exit.Ended = started, time.Now()
			return k.Explain(exit).Kind == supervisor.KindOOMKilled
		}
		if blamed(killed, began) {
			t.Error("an earlier kill is blamed")
		}
		j.count(3)
		if !blamed(killed, began) || !blamed(supervisor.Exit{Kind: supervisor.KindExited, Code: new(137)}, began) {
			t.Error("a new kill is not blamed")
		}
		time.Sleep(time.Second)
		if blamed(killed, time.Now()) || blamed(supervisor.Exit{Kind: supervisor.KindExited, Code: new(1)}, began) || blamed(supervisor.Exit{Kind: supervisor.KindCancelled, Signal: "SIGKILL"}, began) {
			t.Error("another end is blamed")
		}
	})
}

func TestI12OnlyTheVictimsSandboxIsMarked(t *testing.T) {
	inJobs(t, func(t *testing.T, j job) {
		k, began := j.startDaemon(), time.Now()
		go k.Watch(t.Context())
		time.Sleep(watchEvery * 3 / 2)
		j.process(11, 10, 0)
		j.process(31, 30, 0) // it ends by itself
		j.count(3)
		time.Sleep(time.Minute)
		if !k.Hit(10, began) || k.Hit(20, began) || k.Hit(30, began) || k.Hit(10, time.Now()) {
			t.Errorf("kills: %+v", k.kills)
		}
		j.count(4) // of a process that no sample has
		time.Sleep(2 * dyingTime)
		if k.Hit(20, began) || k.UnknownVictim(supervisor.Exit{Started: began, Ended: time.Now()}) != "" {
			t.Error("running work is marked while the victim may still show")
		}
		for i, size := range []int64{300, 700, 300} { // the first ends while the victim is unknown
			exit := supervisor.Exit{Kind: supervisor.KindExited, Code: new(0), InitPID: int(size), Started: began, Ended: time.Now(), Usage: supervisor.Usage{MaxRSSBytes: size * mib}}
			if got := k.Explain(exit); got.HostMemory != (i == 1) || (k.UnknownVictim(got) != "") != (i == 0) || got.Kind != exit.Kind {
				t.Errorf("%d MiB: %+v", size, got)
			}
		}
	})
}

func TestI12ARestartLosesNoKill(t *testing.T) {
	inJobs(t, func(t *testing.T, j job) {
		first, began := j.startDaemon(), time.Now()
		ended := func(init int, mibs int64) supervisor.Exit {
			return supervisor.Exit{Kind: supervisor.KindExited, Code: new(0), InitPID: init, Started: began, Ended: time.Now(), Usage: supervisor.Usage{MaxRSSBytes: mibs * mib}}
		}
		j.count(3)
		first.Explain(ended(10, 900))
		time.Sleep(time.Minute)
		if k := j.startDaemon(); !k.Hit(10, began) || k.Hit(20, began) || k.UnknownVictim(ended(20, 300)) != "" {
			t.Errorf("the first daemon knew the victim: %+v", k.kills)
		}

		j.count(4) // while no daemon runs
		time.Sleep(time.Minute)
		k := j.startDaemon()
		killed := ended(40, 600)
		killed.Code = new(137)
		for _, exit := range []supervisor.Exit{ended(30, 900), killed, ended(20, 2)} {
			if got := k.Explain(exit); got.HostMemory || k.UnknownVictim(got) == "" {
				t.Errorf("want only a suspicion, because nothing shows the victim: %+v", got)
			}
		}

		began = time.Now()
		j.count(5) // during a quick restart
		time.Sleep(time.Second)
		k = j.startDaemon()
		if !k.Explain(ended(50, 900)).HostMemory {
			t.Error("a new command that had most of the memory is not marked")
		}
		if got := k.Explain(ended(60, 400)); got.HostMemory || k.UnknownVictim(got) == "" {
			t.Errorf("its neighbour must keep a suspicion: %+v", got)
		}

		j.write("proc/sys/kernel/random/boot_id", "another")
		if k := j.startDaemon(); len(k.kills) > 0 {
			t.Errorf("kills of an earlier boot: %+v", k.kills)
		}
	})
}

func FuzzFigures(f *testing.F) {
	f.Add("a: 1 kB\nb 2\n:\na")
	f.Fuzz(func(t *testing.T, text string) {
		if got := figures("a:\t 2 kB\n"+text).sum("a") - figures(text).sum("a"); got != 2048 {
			t.Errorf("a line of 2 kB adds %d", got)
		}
	})
}
