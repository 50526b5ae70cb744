package sandbox

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/testkit/bwraptest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

func TestProbeThisHost(t *testing.T) {
	h := openHost(t, nil)
	r := h.Report()
	t.Logf("\n%s", r)
	if !r.Tier.AtLeast(TierBase) {
		t.Fatalf("tier %s", r.Tier)
	}
	for _, g := range r.Guarantees {
		if !g.Available && (g.Why == "" || g.Remedy == "") {
			t.Errorf("%s is missing without a cause or a remedy: %+v", g.Name, g)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(h.config.StateDir, ".*")); len(left) > 0 {
		t.Errorf("the probes left %v", left)
	}
}

func TestProbeIgnoresUnrelatedHostMounts(t *testing.T) {
	bwrap := brokenBwrap(t, "bind / / ", "Unable to apply mount flags")
	if r := openHost(t, func(c *Config) { c.Bwrap = bwrap }).Report(); !r.Tier.AtLeast(TierBase) {
		t.Error(r)
	}
}

// brokenBwrap is bubblewrap with a defect: it fails where its options match.
func brokenBwrap(t *testing.T, pattern, message string) string {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	dir := t.TempDir()
	for d := dir; d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "bwrap")
	script := "#!/bin/sh\ncase \" $* \" in *'" + pattern + "'*) echo 'bwrap: " + message + "' >&2; exit 1;; esac\nexec bwrap \"$@\"\n"
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// F15: the report names cause and cure of missing user name spaces, and nothing
// runs in a weaker sandbox.
//
//skerry:test slow
func TestF15UserNamespacesOff(t *testing.T) {
	bwrap := brokenBwrap(t, "--unshare-user", "setting up uid map: Permission denied")
	for setting, remedy := range map[string]string{
		"kernel/unprivileged_userns_clone=0":                 "kernel.unprivileged_userns_clone=1",
		"user/max_user_namespaces=0":                         "user.max_user_namespaces=",
		"kernel/apparmor_restrict_unprivileged_userns=1":     "AppArmor profile",
		"kernel/something_else=1":                            "container",
		"kernel/unprivileged_userns_clone=1 (nothing wrong)": "container",
	} {
		t.Run(setting, func(t *testing.T) {
			sysctls := t.TempDir()
			name, value, _ := strings.Cut(setting, "=")
			if err := os.MkdirAll(filepath.Dir(filepath.Join(sysctls, name)), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(sysctls, name), []byte(value[:1]+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
			h := openHost(t, func(c *Config) { c.Bwrap, c.sysctls = bwrap, sysctls })
			g, _ := h.Report().Get(UserNamespaces)
			if h.Report().Tier != TierNone || g.Available || g.Why == "" || !strings.Contains(g.Remedy, remedy) {
				t.Errorf("tier %s, %+v", h.Report().Tier, g)
			}
			if _, err := h.Command("ex_1", Policy{Args: []string{"true"}}); err == nil {
				t.Error("a command was made all the same")
			}
		})
	}
}

// F16: /proc can't be mounted.
func TestF16ProcMasked(t *testing.T) {
	bwrap := brokenBwrap(t, "--proc /proc", "cannot mount proc on /newroot/proc: Operation not permitted")
	h := openHost(t, func(c *Config) { c.Bwrap = bwrap })
	g, _ := h.Report().Get(ProcMount)
	if h.Report().Tier != TierNone || g.Available || !strings.Contains(g.Remedy, "systempaths=unconfined") {
		t.Errorf("tier %s, %+v", h.Report().Tier, g)
	}
}

// F16: --disable-userns fails where /proc/sys is read-only; seccomp then does
// its work.
//
//skerry:test slow
func TestF16DisableUsernsFails(t *testing.T) {
	bwrap := brokenBwrap(t, "--disable-userns", "cannot open /proc/sys/user/max_user_namespaces")
	w := newWorld(t, func(c *Config) { c.Bwrap = bwrap })
	g, _ := w.host.Report().Get(NestedUserns)
	if !w.host.Report().Tier.AtLeast(TierBase) || !g.Available || g.Why != "by seccomp" {
		t.Errorf("tier %s, %+v", w.host.Report().Tier, g)
	}
	if r := w.shell(t, "unshare -U true 2>/dev/null && echo nested; echo done"); r.stdout != "done\n" {
		t.Errorf("stdout %q, %+v", r.stdout, r.Exit)
	}
}

func TestNoBwrap(t *testing.T) {
	h := openHost(t, func(c *Config) { c.Bwrap = "/no/such/bwrap" })
	g, _ := h.Report().Get(Bubblewrap)
	if h.Report().Tier != TierNone || g.Available || !strings.Contains(g.Remedy, "install") {
		t.Errorf("tier %s, %+v", h.Report().Tier, g)
	}
}

// Without --bind-fd (bubblewrap 0.9 and older) paths are bound by name.
//
//skerry:test slow
func TestOldBwrap(t *testing.T) {
	sandboxtest.RequireBwrap(t)
	dir := t.TempDir()
	for d := dir; d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "bwrap")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n[ \"$1\" = --help ] && exit 0\nexec bwrap \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, func(c *Config) { c.Bwrap = path })
	if g, _ := w.host.Report().Get(BindByFD); g.Why != "by init" {
		t.Error("an option was found that isn't there")
	}
	mountOtherWorkspace(t, w)
	if r := w.shell(t, "touch x; ls /workspace; ls -l /proc/self/fd | grep -c -e private"); r.stdout != "x\n0\n" {
		t.Errorf("stdout %q, %+v", r.stdout, r.Exit)
	}
}

//skerry:test slow
func TestRootfsIsShared(t *testing.T) {
	dir := t.TempDir()
	system, err := DetectSystem()
	if err != nil {
		t.Fatal(err)
	}
	first, err := BuildRootfs(dir, system, []string{"/data"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	second, err := BuildRootfs(dir, system, []string{"/data"}, nil)
	if err != nil || second != first {
		t.Errorf("%s and %s, %v", first, second, err)
	}
	third, err := BuildRootfs(dir, system, nil, nil)
	if err != nil || third == first {
		t.Errorf("%s for another content, %v", third, err)
	}
	for _, name := range []string{"shadow", "gshadow", "sudoers", "machine-id", "fstab", "pip.conf", "npmrc", "ssh", "ssl/private"} {
		if _, err := os.Lstat(filepath.Join(first, "etc", name)); err == nil {
			t.Errorf("/etc/%s is shown to sandboxes", name)
		}
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("%d entries left, want the two root directories", len(entries))
	}
}

//skerry:test slow
func TestBusyHostGetsNoWeakerSandbox(t *testing.T) {
	for _, step := range []string{"--version", "--help", "--unshare-user", "--disable-userns", "--unshare-cgroup", "grep -q"} {
		t.Run(step, func(t *testing.T) {
			bwrap := brokenBwrap(t, step, "Resource temporarily unavailable")
			state := privateDirIn(t, suitetest.MemoryDir(t))
			h, err := Open(t.Context(), Config{Shim: shimBinary, StateDir: state, ProbeUID: testUID, ProbeGID: testGID, Bwrap: bwrap})
			if err == nil {
				defer h.Close()
			}
			if !errors.Is(err, hostprobe.ErrInconclusive) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestInterruptedProbeSandbox(t *testing.T) {
	h := openHost(t, nil)
	p := prober{config: h.config, host: h}
	if _, failure, err := p.look(t.Context(), "kill -KILL $$", Policy{}); !errors.Is(err, hostprobe.ErrInconclusive) {
		t.Errorf("killed: %q, %v", failure, err)
	}
	if _, failure, err := p.look(t.Context(), "exit 1", Policy{}); failure == "" || err != nil {
		t.Errorf("failed: %q, %v", failure, err)
	}
}

func TestInterruptedFamilyProbe(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if f, err := new(families).open(t.Context(), "ann"); f.namespace != nil || err != nil {
		t.Errorf("without nsenter: %+v, %v", f, err)
	}
	if err := os.WriteFile(filepath.Join(dir, "nsenter"), []byte("#!/bin/sh\nkill -KILL $$\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if f, err := new(families).open(expired, "ann"); !hostprobe.Inconclusive(err) {
		t.Errorf("after a timeout: %+v, %v", f, err)
	}
}

func TestCancelledProbeLeavesNoProcess(t *testing.T) {
	sandboxtest.RequireBwrap(t)
	bwrap := bwraptest.Stall(t)
	p := prober{bwrap: bwrap.Argv()[0]}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- p.try(ctx, bwrap.Argv()[1:]) }()
	bwrap.WantEndedBy(cancel)
	if waittest.Receive(t, "the probe returns", ended) == nil {
		t.Error("a cancelled probe succeeded")
	}
}
