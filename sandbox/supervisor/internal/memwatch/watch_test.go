package memwatch

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// crowded returns a watch of an instance on a host with 20,000 threads. grow gives it a process over its limit.
func crowded(t *testing.T, c Config) (_ *Watch, grow func()) {
	dir := t.TempDir()
	write := func(name, text string) {
		_ = os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("loadavg", "0.00 0.00 0.00 1/20000 7\n")
	c.Limit = cmp.Or(c.Limit, 64*mib)
	c.Proc, _ = unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	w, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	w.Start()
	t.Cleanup(w.Stop)
	return w, func() {
		write("7/status", "Name:\ta\nRssAnon:\t100000 kB\n")
		write("7/smaps", "10-20 rw-p 00 00:00 0\nRss: 100000 kB\nPss: 100000 kB\nAnonymous: 100000 kB\nVmFlags: rd\n")
		write("7/stat", "7 (a) S 1 0 0 0 0 0 1 0 0 0 0 0 0 0 0 0 1 0 5 0 1 0")
	}
}

func TestHowLongAnExcessLasts(t *testing.T) {
	for name, c := range map[string]struct {
		instance    bool
		idle        time.Duration
		wake        func(*Watch)
		least, most time.Duration
	}{
		"a new command":                   {most: minPause},
		"an idle command":                 {idle: time.Hour, most: maxPause},
		"an instance after a short pause": {instance: true, idle: 2 * time.Second, most: time.Second / 2},
		"an idle instance":                {instance: true, idle: time.Hour, least: maxPause, most: proc.MaxRest},
		"its next command":                {instance: true, idle: time.Hour, wake: (*Watch).Expect, most: minPause},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				killed := make(chan int, 1)
				w, grow := crowded(t, Config{MayRest: c.instance, Kill: func(pid int) { killed <- pid }})
				time.Sleep(c.idle)
				if c.wake != nil {
					c.wake(w)
				}
				synctest.Wait()
				grow()
				began := time.Now()
				if pid := <-killed; pid != 7 || time.Since(began) < c.least || time.Since(began) > c.most {
					t.Errorf("process %d was killed after %s", pid, time.Since(began))
				}
			})
		})
	}
}

func TestMemoryOutsideTheSandboxCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		killed := make(chan int, 1)
		w, grow := crowded(t, Config{Limit: 128 * mib, Kill: func(pid int) { killed <- pid }})
		grow()
		for _, c := range []struct {
			outside int64
			kills   int
		}{{0, 0}, {20 * mib, 0}, {40 * mib, 1}} {
			w.Charge(c.outside)
			time.Sleep(time.Second) // on the virtual clock
			if len(killed) != c.kills {
				t.Errorf("%d kills with %d MiB outside", len(killed), c.outside/mib)
			}
		}
	})
}

func TestASandboxEndsIfItsInitKillsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders, ended := 0, make(chan struct{}, 1)
		w, grow := crowded(t, Config{MayRest: true, Kill: func(int) { orders++ }, KillAll: func() { ended <- struct{}{} }})
		time.Sleep(time.Hour)
		synctest.Wait()
		grow()
		began := time.Now()
		w.Check()
		<-ended
		if took := time.Since(began); orders != 1 || took < dyingTime || took > dyingTime+maxPause {
			t.Errorf("it ended after %d orders and %s", orders, took)
		}
	})
}
