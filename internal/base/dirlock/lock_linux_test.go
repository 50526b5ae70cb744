package dirlock

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// deadline is a fence that only records.
type deadline struct{ at atomic.Pointer[time.Time] }

func (f *deadline) arm(d time.Duration, _ string) error {
	f.at.Store(new(time.Now().Add(d)))
	return nil
}
func (f *deadline) disarm()      { f.at.Store(nil) }
func (f *deadline) passed() bool { at := f.at.Load(); return at != nil && !at.After(time.Now()) }

// node is dir on another host. With a lease, no other host sees its locks.
func node(dir, host string, leased bool) view {
	v := must(newView(dir))
	v.self.host, v.mount = host, mount{true, leased}
	if leased {
		v.lockFile += host
	}
	return v
}

func crash(l *Lock) {
	close(l.stop)
	l.keeping.Wait()
	l.file.Close()
}

func refused(t *testing.T, v view, host, remedy string) {
	t.Helper()
	l, err := v.acquire(&deadline{})
	if err == nil {
		defer l.Close()
	}
	if held, ok := errors.AsType[*HeldError](err); !ok || held.Host != host || !strings.Contains(held.Remedy, remedy) {
		t.Fatalf("acquire: %v", err)
	}
	if o := must(v.holder()); o == nil || o.Host != host || o.PID != os.Getpid() || o.Local != (host == v.self.host) {
		t.Fatalf("holder: %+v", o)
	}
}

func TestOneOwnerOnOneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "new")
		for range 2 {
			if o := must(Holder(dir)); o != nil {
				t.Fatal(o)
			}
			l := must(Acquire(dir))
			refused(t, l.view, l.self.host, "stop it")
			backup := t.TempDir()
			os.CopyFS(backup, os.DirFS(dir))
			must(Acquire(backup)).Close()
			l.Close()
		}
	})
}

func TestSharedLocksDecideImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		a := must(node(dir, "a", false).acquire(&deadline{}))
		time.Sleep(2 * leaseTime)
		refused(t, node(dir, "b", false), "a", "stop it there")
		refused(t, node(dir, "c", true), "a", "remove "+dir)
		a.file.Close() // the server drops the lock
		refused(t, node(dir, "a", false), "a", "stop it first")
		defer must(node(dir, "b", false).acquire(&deadline{})).Close()
		a.keeping.Wait()
		if !a.fence.(*deadline).passed() {
			t.Error("the replaced owner continues")
		}
	})
}

func TestALeaseOutlastsItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, fence := t.TempDir(), &deadline{}
		a := must(node(dir, "a", true).acquire(fence))
		time.Sleep(2*leaseTime + renewEvery/2)
		refused(t, node(dir, "b", false), "a", "in 60 s")
		if fence.passed() {
			t.Error("a healthy owner was killed")
		}
		crash(a)
		time.Sleep(killAfter)
		if !fence.passed() {
			t.Error("a blocked owner continues")
		}
		refused(t, node(dir, "b", true), "a", "in 15 s")
		time.Sleep(leaseTime - killAfter)
		must(node(dir, "b", true).acquire(&deadline{})).Close()
		must(node(dir, "c", true).acquire(&deadline{})).Close()
	})
}

func TestASlowClockKeepsItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		a := node(dir, "a", true)
		a.tokens.create()
		var renewing sync.WaitGroup
		defer renewing.Wait()
		renewing.Go(func() {
			for name := free; a.self.renewed < 20; name = a.self.name() {
				a.self.renewed++
				a.tokens.swap(name, a.self.name())
				time.Sleep(renewEvery)
			}
		})
		time.Sleep(renewEvery / 2)
		if l, err := node(dir, "b", true).acquire(&deadline{}); err == nil {
			l.Close()
			t.Error("two owners")
		}
	})
}

func TestOneOfManyHostsWins(t *testing.T) {
	expired := token{host: "old", pid: 1, started: "1", renewed: 1}.name()
	for _, names := range [][]string{nil, {free}, {expired}, {free, expired}} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			os.Mkdir(filepath.Join(dir, TokenDir), 0o700)
			for _, name := range names {
				os.WriteFile(filepath.Join(dir, TokenDir, name), nil, 0o600)
			}
			var hosts sync.WaitGroup
			var owners atomic.Int32
			for i := range 16 {
				hosts.Go(func() {
					if l, err := node(dir, fmt.Sprint(i), true).acquire(&deadline{}); err == nil {
						owners.Add(1)
						t.Cleanup(func() { l.Close() })
					}
				})
			}
			if hosts.Wait(); owners.Load() != 1 {
				t.Errorf("%q: %d owners", names, owners.Load())
			}
		})
	}
}

func TestTheKernelKillsAStoppedOwner(t *testing.T) {
	if dir := os.Getenv("DIRLOCK_CHILD"); dir != "" {
		l := must(node(dir, "a", true).acquire(&killTimer{}))
		crash(l)
		l.fence.arm(100*time.Millisecond, "test")
		syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		time.Sleep(time.Minute)
	}
	dir := t.TempDir()
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "DIRLOCK_CHILD="+dir)
	if out, err := child.CombinedOutput(); fmt.Sprint(err) != "signal: killed" {
		t.Fatalf("%v: %s", err, out)
	}
	must(node(dir, "a", true).acquire(&deadline{})).Close() // its own host need not wait
}

func TestMountOptionsSelectALease(t *testing.T) {
	for tail, want := range map[string]mount{
		"parastor home rw":                      {true, true},
		"":                                      {true, true},
		"nfs4 s:/h rw,vers=4.2,local_lock=none": {true, false},
		"nfs s:/h rw,vers=3,local_lock=flock":   {true, false},
		"nfs s:/h rw,vers=3,local_lock=posix":   {true, true},
		"nfs s:/h rw,nolock,local_lock=all":     {true, true},
		"lustre m@o2ib:/h rw,flock,lazystatfs":  {true, false},
		"lustre m@o2ib:/h rw,localflock":        {true, true},
		"lustre m@o2ib:/h rw":                   {true, true},
		"gpfs home rw":                          {true, true},
	} {
		if got := findMount("71 1 0:1 / / rw - ceph x rw\n7 71 0:2 / /h rw shared:1 - "+tail+"\n", "7"); got != want {
			t.Errorf("%s: %+v", tail, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(must(ownToken()).name())
	f.Fuzz(func(t *testing.T, text string) {
		findMount(text, "7")
		first, _ := parseToken(text)
		if again, _ := parseToken(first.name()); again != first || strings.Contains(first.name(), "/") {
			t.Errorf("%+v became %+v", first, again)
		}
	})
}
