package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"skerry.internal/sandbox/internal/canarytest"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

// leakCheck is a script that prints only if something leaks, with its positive
// control: a script that causes that leak in leakySandbox, or ":" if it is there already.
type leakCheck struct{ script, control string }

func leakChecks(hostFile string) map[string]leakCheck {
	checks := map[string]leakCheck{
		"host homes":           {"ls -A /home | grep -vx agent", "plant /home/ann/x"},
		"host users":           {"grep -v -e ^root: -e ^agent: -e ^nobody: /etc/passwd", "plant /etc/passwd"},
		"host processes":       {`for p in /proc/[0-9]*; do read -r c < $p/comm; case $c in .init|init|bash|cat|grep) ;; *) echo "$p $c";; esac; done`, "plant /proc/7/comm"},
		"host name":            {"grep -vx skerry /proc/sys/kernel/hostname", ":"},
		"network interfaces":   {"tail -n +3 /proc/net/dev | grep -v ' lo:'", `plant /proc/net/dev '\n\n eth0:'`},
		"IPv4 routes":          {"tail -n +2 /proc/net/route", `plant /proc/net/route 'Iface\neth0'`},
		"IPv6 routes":          {"grep -v ' lo$' /proc/net/ipv6_route", "plant /proc/net/ipv6_route"},
		"mount":                {"mount -t tmpfs none /tmp && echo mounted", ":"},
		"capabilities":         {"grep ^Cap /proc/self/status | grep -v 0000000000000000", ":"},
		"new privileges":       {"grep NoNewPrivs /proc/self/status | grep -v 1$", `plant /proc/self/status 'NoNewPrivs:\t0'`},
		"devices":              {"ls /dev | grep -vxE 'console|core|fd|full|null|ptmx|pts|random|shm|stderr|stdin|stdout|tty|urandom|zero'", "plant /dev/sda"},
		"sys":                  {"find /sys ! -type d | grep -vE '^/sys/devices/system/(cpu/|node/|memory/(block_size_bytes|auto_online_blocks)$)'", "plant /sys/kernel/x"},
		"sysfs":                {"grep sysfs /proc/self/mounts", "plant /proc/self/mounts sysfs"},
		"daemon's descriptors": {"ls -l /proc/self/fd | grep -v -e /dev/null -e pipe: -e /proc -e total -e /tmp/err", "exec 7>/tmp/journal"},
		"daemon's environment": {"env | grep -i -e skerry -e GOMAX -e GOGC", "export SKERRY_TOKEN=x"},
		"setuid programs":      {"grep ' /usr ' /proc/self/mounts | grep -v nosuid", "plant /proc/self/mounts 'disk /usr ext4 ro'"},
		"init's directory":     {"readlink /proc/1/cwd", ":"},
		"chroot":               {"PATH=$PATH:/usr/sbin chroot / true && echo chrooted", ":"},
		"cgroup paths":         {"cut -d: -f3 /proc/self/cgroup | grep -v -e ^/$ -e ^/skerry/ex_ -e ^/ex_", "plant /proc/self/cgroup 0::/system.slice"},
		"host file":            {"cat " + hostFile, "plant " + hostFile},
		// No user namespace can grant these two, so the checks require the kernel's refusal.
		"kernel log":    {"dmesg 2>&1 | grep -q 'failed: Operation not permitted' || echo allowed", "dmesg() { :; }"},
		"block devices": {"mknod /tmp/d b 8 0 2>&1 | grep -q 'Operation not permitted' || echo allowed", "mknod() { :; }"},
	}
	for _, file := range []string{"/etc/shadow", "/proc/keys", "/proc/1/environ", "/proc/1/maps"} {
		checks["read "+file] = leakCheck{"head -c1 " + file, "plant " + file}
	}
	for _, dir := range []string{"/root", "/home/agent", "/proc/acpi", "/proc/1/fd"} {
		checks["list "+dir] = leakCheck{"ls -A " + dir, "plant " + dir + "/x"}
	}
	for _, file := range []string{"/x", "/usr/x", "/etc/x", "/dev/x", "/opt/env/x", "/proc/sys/kernel/core_pattern",
		"/proc/sys/vm/overcommit_memory", "/proc/sys/user/max_user_namespaces", "/proc/sys/net/ipv4/ip_forward"} {
		checks["write "+file] = leakCheck{"true >> " + file + " && echo writable", "plant " + file}
	}
	for _, kind := range []string{"user", "mount", "pid", "net", "ipc", "uts", "cgroup"} {
		checks["unshare "+kind] = leakCheck{"unshare --" + kind + " true && echo unshared", ":"}
	}
	return checks
}

func (c leakCheck) command() string { return "exec 2>/tmp/err; " + c.script + "; echo done" }

// I7: the sandbox is sealed.
func TestI7Sealed(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, nil)
		// Every user can read this file, so only the sandbox's mounts hide it.
		secret, err := os.CreateTemp("/tmp", "skerry-secret-")
		if err != nil {
			t.Fatal(err)
		}
		defer os.Remove(secret.Name())
		_, err = secret.WriteString("secret")
		if err := errors.Join(err, secret.Chmod(0o644), secret.Close()); err != nil {
			t.Fatal(err)
		}
		var script, want string
		for name, check := range leakChecks(secret.Name()) {
			script += fmt.Sprintf("echo -n %q; (%s)\n", name+": ", check.command())
			want += name + ": done\n"
		}
		if r := w.shell(t, script); r.stdout != want || r.Kind != supervisor.KindExited {
			t.Errorf("every check must print only \"done\":\n%s(%+v)", r.stdout, r.Exit)
		}
		w.requireNoNetwork(t)
	})
}

func (w *world) requireNoNetwork(t *testing.T) {
	t.Helper()
	canarytest.RequireIsolated(t, func(argv ...string) string { return w.run(t, argv...).stdout })
}

// Each check of TestI7Sealed reports the leak that it is for.
//
//skerry:test slow
func TestLeakChecksCanFail(t *testing.T) {
	sandboxtest.RequireBwrap(t)
	for name, check := range leakChecks("/tmp/secret") {
		out, err := leakySandbox(t, check.control+" || exit; "+check.command()).CombinedOutput()
		if err != nil || string(out) == "done\n" {
			t.Errorf("%s missed the leak: %q, %v", name, out, err)
		}
	}
}

// leakySandbox runs a script with all capabilities in throwaway namespaces, on a
// root in memory. "plant FILE [TEXT]" creates a file there, in a fake /proc if necessary.
func leakySandbox(t *testing.T, script string) *exec.Cmd {
	const plant = `plant() { [[ $1 != /proc/* ]] || mount -t tmpfs none /proc && mkdir -p "${1%/*}/" && printf "${2:-leak}\n" > "$1"; }; `
	args := []string{"--unshare-all", "--unshare-user", "--as-pid-1", "--uid", "0", "--gid", "0", "--cap-add", "ALL", "--hostname", "leaky",
		"--proc", "/proc", "--dev", "/dev", "--dir", "/tmp"}
	for _, dir := range []string{"/bin", "/sbin", "/lib", "/lib64"} {
		args = append(args, "--ro-bind-try", dir, dir, "--ro-bind-try", filepath.Join("/usr", dir), filepath.Join("/usr", dir))
	}
	cmd := exec.CommandContext(t.Context(), "bwrap", append(args, "bash", "-c", plant+script)...)
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/bin:/bin"}
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: testUID, Gid: testGID}}
	}
	return cmd
}
