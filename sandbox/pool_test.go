package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/supervisor"
)

// onPool makes a world whose commands fail the test unless their sandbox was prepared.
func onPool(t testing.TB, change func(*Config)) *world {
	t.Helper()
	w := newWorld(t, change)
	w.pooled = true
	return w
}

type testPool struct {
	*supervisor.Pool
	dir string
}

func newPool(t testing.TB, dir string, idle time.Duration) testPool {
	t.Helper()
	l := supervisor.NewLauncher(shimBinary, 0)
	p := supervisor.NewPool(l, dir, 2, idle)
	t.Cleanup(func() { p.Close(); l.Close() })
	return testPool{p, dir}
}

func (p testPool) prepare(t testing.TB, spec supervisor.Spec) {
	t.Helper()
	p.Prepare(t.Context(), "key", spec)
	waittest.Until(t, "a prepared sandbox", func() bool { return p.Ready() == 1 })
}

func (p testPool) start(t testing.TB, dir string, spec supervisor.Spec, want supervisor.LaunchPath) *supervisor.Handle {
	t.Helper()
	h, path, err := p.Start(t.Context(), "key", dir, spec)
	if err != nil || path != want {
		t.Fatalf("launch path %s, want %s: %v", path, want, err)
	}
	return h
}

func (p testPool) shell(t *testing.T, w *world, script string, want supervisor.LaunchPath) result {
	t.Helper()
	spec := w.shellSpec(t, script)
	return (&begun{p.start(t, filepath.Join(p.dir, spec.ID), spec, want), spec.ID, w}).end(t)
}

func (p testPool) unused() []string {
	dirs, _ := filepath.Glob(p.dir + "/prepared_*")
	return dirs
}

func (w *world) shellSpec(t *testing.T, script string) supervisor.Spec {
	t.Helper()
	policy := w.policy
	policy.Args = []string{"bash", "-c", script}
	spec, err := w.host.Command(fmt.Sprintf("ex_%d_%d", os.Getpid(), executions.Add(1)), policy)
	mustWork(t, err)
	return spec
}

func (w *world) start(t testing.TB, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	t.Helper()
	if !w.pooled || spec.Stdin != "" || spec.Input != nil || spec.Join != "" {
		return supervisor.Start(t.Context(), shimBinary, dir, spec)
	}
	spec.Parts.Private = w.policy.Egress
	p := newPool(t, filepath.Dir(dir), time.Hour)
	p.prepare(t, spec)
	return p.start(t, dir, spec, supervisor.PathPrepared), nil
}

//skerry:test slow
func TestI7PoolDiscardsOutdatedSandboxes(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.MountPoints = []string{DataDir, "/mnt/skills"} })
	replace := func(dir string) {
		mustWork(t, os.Rename(dir, filepath.Join(t.TempDir(), "old")), os.Mkdir(dir, 0o755))
	}
	p := newPool(t, privateDir(t), time.Hour)
	changes := []func(){
		func() { w.policy.DenyPtrace = true },
		func() { w.policy.Limits.MemoryBytes = 1 << 30 },
		func() { w.policy.Limits.NoFile = 99 },
		func() { w.policy.EnvPrefix = privateDir(t) },
		func() { replace(w.policy.EnvPrefix) },
		func() { w.policy.ReadOnly = []Bind{{Source: privateDir(t), Target: "/mnt/skills"}} },
		func() { w.policy.Volumes = []Volume{{Name: "v", Source: privateDir(t), Writable: true}} },
		func() { w.policy.Volumes[0].Writable = false },
		func() { w.policy.Volumes = nil },
		func() { replace(w.workspace) },
		func() { replace(w.workspace) }, // only the inode differs
	}
	if os.Getuid() == 0 {
		changes = append(changes, func() { w.policy.HostUID++ }, func() { w.policy.Groups = []int{otherAgent} })
	}
	for i, change := range changes {
		p.prepare(t, w.shellSpec(t, "false"))
		change()
		t.Log("change", i)
		if r := p.shell(t, w, "echo ran", supervisor.PathCold); r.stdout != "ran\n" {
			t.Errorf("%+v", r)
		}
	}
	waittest.Until(t, "the removal of outdated sandboxes", func() bool { return len(p.unused()) == 0 })
}

//skerry:test slow
func TestPoolRunsTheNewCommandOnce(t *testing.T) {
	w, p := newWorld(t, nil), newPool(t, privateDir(t), time.Hour)
	w.policy.Env = map[string]string{"OLD": "1"}
	p.prepare(t, w.shellSpec(t, "touch old"))
	w.shell(t, "mkdir new")
	w.policy.Env, w.policy.Cwd = map[string]string{"NEW": "{fd:control} é"}, "/workspace/new"
	const script = "env | sort; pwd -P; ls .. /tmp /proc/self/fd; touch /tmp/used; ulimit -a; seq 50000"
	want := w.shell(t, script).stdout
	for _, path := range []supervisor.LaunchPath{supervisor.PathPrepared, supervisor.PathCold} {
		if r := p.shell(t, w, script, path); r.stdout != want || r.Detail != "" || !strings.HasSuffix(want, "\n50000\n") {
			t.Errorf("%s: %s\n%.2000s\nwant\n%.2000s", path, r.Detail, r.stdout, want)
		}
	}
	for i := range 6 {
		w.policy.Env[fmt.Sprint("V", i)] = strings.Repeat("x", 100_000)
		path := supervisor.PathCold
		if i == 5 {
			path = supervisor.PathUnpooled
		}
		if r := p.shell(t, w, "echo ${#V0}", path); r.stdout != "100000\n" {
			t.Errorf("%d large variables: %+v", i+1, r)
		}
	}
}

//skerry:test slow
func TestPoolIsLimited(t *testing.T) {
	w, p := newWorld(t, nil), newPool(t, privateDir(t), time.Hour)
	spec := w.shellSpec(t, "true")
	p.prepare(t, spec)
	for _, key := range []string{"b", "c", "c"} {
		p.Prepare(t.Context(), key, spec)
	}
	waittest.Until(t, "an eviction", func() bool { return p.Ready() == 2 && len(p.unused()) == 2 })
	p.shell(t, w, "true", supervisor.PathCold)
	if p.Close(); len(p.unused()) > 0 {
		t.Errorf("left after Close: %v", p.unused())
	}
	p = newPool(t, p.dir, 300*time.Millisecond)
	waittest.Until(t, "a sandbox", func() bool { p.Prepare(t.Context(), "key", spec); return len(p.unused()) > 0 })
	waittest.Until(t, "its expiry", func() bool { return len(p.unused()) == 0 })
}

//skerry:test slow
func TestPoolReplacesAKilledSandbox(t *testing.T) {
	w, p := newWorld(t, nil), newPool(t, privateDir(t), time.Hour)
	w.policy.Limits.MemoryBytes = 1 << 30
	p.prepare(t, w.shellSpec(t, "true"))
	dir := p.unused()[0]
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		if cwd, _ := os.Readlink(link); cwd == dir {
			var shim int
			_, err := fmt.Sscanf(link, "/proc/%d", &shim)
			mustWork(t, err)
			mustWork(t, syscall.Kill(shim, syscall.SIGKILL))
		}
	}
	if r := p.shell(t, w, "echo ran", supervisor.PathCold); r.stdout != "ran\n" {
		t.Errorf("%+v", r)
	}
	waittest.Until(t, "the cleanup", func() bool { return len(p.unused()) == 0 })
	assertNoGroups(t, w.host)
}

//skerry:test slow
func TestI3PoolNeverStartsAVoidExecution(t *testing.T) {
	w, p := newWorld(t, nil), newPool(t, privateDir(t), time.Hour)
	spec, dir := w.shellSpec(t, "touch ran"), filepath.Join(p.dir, "exec")
	p.prepare(t, spec)
	mustWork(t, os.Mkdir(dir, 0o700))
	_, _, err := supervisor.Attach(t.Context(), dir)
	mustWork(t, err)
	_, err = p.start(t, dir, spec, supervisor.PathUnpooled).Wait(t.Context())
	if files := w.shell(t, "ls").stdout; err == nil || files != "" {
		t.Errorf("%v, files %q", err, files)
	}
}

//skerry:test slow
func TestPoolLeavesBadSecretsToAnOrdinaryLaunch(t *testing.T) {
	w, p := newWorld(t, nil), newPool(t, privateDir(t), time.Hour)
	value := filepath.Join(t.TempDir(), "value")
	mustWork(t, os.WriteFile(value, []byte("hidden"), 0o600))
	spec := w.shellSpec(t, "true")
	spec.Secrets = []supervisor.Secret{{Path: value, File: "/usr/secret"}}
	p.prepare(t, spec)
	exit, err := p.start(t, filepath.Join(p.dir, spec.ID), spec, supervisor.PathUnpooled).Wait(t.Context())
	if err != nil || exit.Kind != supervisor.KindStartFailed || !strings.Contains(exit.Detail, "/usr/secret") {
		t.Errorf("%+v, %v", exit, err)
	}
}
