package sandbox

import (
	"fmt"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/sandbox/internal/sysfs"
	"skerry.internal/sandbox/supervisor"
)

func (w *world) expect(t *testing.T, policy Policy, script, want string) {
	t.Helper()
	policy.Args = []string{"bash", "-c", script}
	if r := w.begin(t, policy, nil).end(t); r.stdout != want {
		t.Errorf("got:\n%s\nwant:\n%s\nstderr: %s %s", r.stdout, want, r.stderr, r.Detail)
	}
}

func conformTmpfs(t *testing.T, w *world) {
	policy := w.policy
	policy.TmpBytes, policy.ShmBytes, policy.HomeBytes = 3<<20, 2<<20, 1<<20
	w.expect(t, policy, `for d in /tmp /dev/shm /run ~; do
  echo $(( $(stat -fc '%b * %S' $d) >> 20 )) $(grep -c " $d tmpfs rw,nosuid,nodev" /proc/self/mounts)
done`, "3 1\n2 1\n16 1\n1 1\n")
	if w.containerd == nil { // runc copies the mode of the mount point
		w.expect(t, policy, "stat -c %a /tmp /dev/shm /run ~", "1777\n1777\n755\n700\n")
	}
}

// ptraceScript reads, writes and attaches to a child, then to each thread of init.
const ptraceScript = `python3 - <<'END'
import ctypes, errno, os, struct, time
libc = ctypes.CDLL(None, use_errno=True)
buffer = ctypes.create_string_buffer(1)
vector = struct.pack("PN", ctypes.addressof(buffer), 1)
def outcome(result): return "ok" if result >= 0 else errno.errorcode[ctypes.get_errno()]
def reach(pid):
    copies = [outcome(f(pid, vector, 1, vector, 1, 0)) for f in (libc.process_vm_readv, libc.process_vm_writev)]
    return " ".join(copies + [outcome(libc.ptrace(0x4206, pid, 0, 0))])
child = os.fork()
if child == 0: time.sleep(100)
print(reach(child))
os.kill(child, 9)
print(*{reach(int(thread)) for thread in os.listdir("/proc/1/task")})
print(outcome(libc.ptrace(0, 0, 0, 0)) if os.environ.get("TRACEME") else "")
END`

func conformPtrace(t *testing.T, w *world) {
	policy := w.policy
	w.expect(t, policy, ptraceScript, "ok ok ok\nEPERM EPERM EPERM\n\n")
	policy.DenyPtrace, policy.Env = true, map[string]string{"TRACEME": "1"}
	w.expect(t, policy, ptraceScript, "EPERM EPERM EPERM\nEPERM EPERM EPERM\nEPERM\n")
}

//skerry:test slow
func TestHostDeniesPtrace(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.DenyPtrace = true })
	w.expect(t, w.policy, ptraceScript, "EPERM EPERM EPERM\nEPERM EPERM EPERM\n\n")
}

func conformSys(t *testing.T, w *world) {
	const topology = "lscpu -p=cpu,core,socket,node,cache | grep -v '^#'"
	want, err := exec.CommandContext(t.Context(), "bash", "-c", topology).Output()
	if err != nil {
		t.Fatal(err)
	}
	w.expect(t, w.policy, topology, string(want))
	cpus, err := NewProcessors()
	if err != nil {
		t.Fatal(err)
	}
	policy, last := w.policy, cpus.allowed[len(cpus.allowed)-1]
	policy.Limits, policy.CPUSet = Limits{CPUs: 0.5, MemoryBytes: 1 << 30}, []int{last}
	w.expect(t, policy, `cd /sys; cat devices/system/cpu/online fs/cgroup/{memory,cpu}.max; echo $JAVA_TOOL_OPTIONS; find . -writable`,
		fmt.Sprintf("%d\n1073741824\n50000 100000\n-XX:MaxRAM=1073741824\n", last))
}

// fakeHost returns a root directory with the files; "-> TARGET" makes a link.
func fakeHost(t *testing.T, files map[string]string) string {
	t.Helper()
	tree := sysfs.Tree{}
	for name, text := range files {
		tree[name] = sysfs.Node{Text: text + "\n"}
		if target, ok := strings.CutPrefix(text, "-> "); ok {
			tree[name] = sysfs.Node{Type: fs.ModeSymlink, Text: target}
		}
	}
	root, err := tree.Store(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return root
}

//skerry:test slow
func TestSysShowsLeasedDevicesAndNoIdentifiers(t *testing.T) {
	const leased, other = "devices/platform/guid/pci0000:c0/0000:c0:00.0/0000:c1:00.0", "devices/pci0000:80/0000:81:00.0"
	root := fakeHost(t, map[string]string{
		"sys/bus/pci/devices/0000:c1:00.0":                         "-> ../../../" + leased,
		"sys/bus/pci/devices/0000:81:00.0":                         "-> ../../../" + other,
		"sys/" + leased + "/numa_node":                             "6",
		"sys/" + leased + "/serial_number":                         "hidden",
		"sys/" + other + "/vendor":                                 "hidden",
		"sys/module/nvidia/initstate":                              "live",
		"sys/module/nvidia/sections/.text":                         "hidden",
		"sys/module/other/initstate":                               "hidden",
		"sys/devices/system/memory/block_size_bytes":               "8000000",
		"sys/devices/virtual/dmi/id/product_uuid":                  "hidden",
		"sys/devices/system/cpu/cpu0/topology/ppin":                "hidden",
		"sys/devices/system/cpu/cpu0/regs/identification/midr_el1": "0x481fd010",
		"sys/devices/system/node/node6/meminfo":                    "Node 6 MemTotal: 64 kB\nNode 6 MemFree: hidden",
	})
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, func(c *Config) { c.hostRoot = root })
		w.expect(t, w.policy, "cd /sys; find . -name '0000:*'; cat devices/system/{cpu/cpu0/regs/*/*,node/node6/meminfo}",
			"0x481fd010\nNode 6 MemTotal: 64 kB\nNode 6 MemFree:  64 kB\n")
		w.policy.PCIDevices = []string{"0000:C1:00.0", "0000:ff:00.0", "../..", ""}
		w.expect(t, w.policy, "grep -r hidden /sys; cd /sys/bus/pci/devices; realpath *; cat */numa_node",
			"/sys/devices/pci0000:c0/0000:c0:00.0\n/sys/devices/pci0000:c0/0000:c0:00.0/0000:c1:00.0\n6\n")
		w.expect(t, w.policy, "realpath -e /sys/class/pci_bus/0000:c1/../../0000:c1:00.0", "/sys/devices/pci0000:c0/0000:c0:00.0/0000:c1:00.0\n") // as NCCL does
	})
	w := newWorld(t, func(c *Config) { c.hostRoot = root })
	w.policy.Devices = []Bind{{Source: "/dev/zero", Target: "/dev/nvidia0"}}
	w.expect(t, w.policy, "grep -r hidden /sys; cat /sys/module/*/* /sys/devices/system/memory/*", "live\n8000000\n")
}

func TestCertificatesOfRHELAndSUSE(t *testing.T) {
	suse, rhel := pemOf("CERTIFICATE", newCertificate(t)), pemOf("CERTIFICATE", newCertificate(t))
	root := fakeHost(t, map[string]string{
		"etc/ssl/ca-bundle.pem":                            "-> ../../var/lib/ca-certificates/ca-bundle.pem",
		"var/lib/ca-certificates/ca-bundle.pem":            suse,
		"etc/pki/tls/cert.pem":                             "-> /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
		"etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem": rhel,
		"etc/crypto-policies/back-ends/opensslcnf.config":  "policy",
		"etc/pki/entitlement/1-key.pem":                    "hidden",
	})
	w := newWorld(t, func(c *Config) { c.hostRoot = root })
	w.expect(t, w.policy, "cd /etc; cat ssl/ca-bundle.pem pki/tls/cert.pem crypto-policies/back-ends/*; grep -r hidden .", suse+rhel+"policy\n")
}

func TestGrantedPathBelowVarTmp(t *testing.T) {
	const target = "/var/tmp/site/data"
	source := fakeHost(t, map[string]string{"file": "shared"})
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, func(c *Config) { c.MountPoints = []string{target} })
		w.policy.ReadOnly = []Bind{{Source: source, Target: target}}
		w.expect(t, w.policy, "cd "+target+"; cat file; touch x || echo read-only; touch /var/tmp/x && echo writable", "shared\nread-only\nwritable\n")
	})
}

// mountOtherWorkspace checks that init notices when bubblewrap mounts another
// directory than the one that the supervisor opened.
func mountOtherWorkspace(t *testing.T, w *world) {
	policy := w.policy
	policy.Args = []string{"true"}
	r := w.begin(t, policy, func(_ string, spec *supervisor.Spec) {
		args := spec.Files[len(spec.Files)-1].Args
		args[slices.Index(args, WorkspaceDir)-1] = "/usr/share"
	}).end(t)
	if r.Kind != supervisor.KindStartFailed || !strings.Contains(r.Detail, "check the mount at /workspace") {
		t.Errorf("%+v", r.Exit)
	}
}

//skerry:test slow
func TestProbeNamesTheCause(t *testing.T) {
	for _, c := range []struct{ option, message, check string }{
		{"--as-pid-1", "Unknown option --as-pid-1", Bubblewrap},
		{"--ro-bind", "openat2: Function not implemented", Bubblewrap},
		{"--args", "No space left on device", Launch},
	} {
		bwrap := brokenBwrap(t, c.option, c.message)
		report := openHost(t, func(config *Config) { config.Bwrap = bwrap }).Report()
		g, _ := report.Get(c.check)
		if _, blamed := report.Get(Seccomp); blamed || report.Tier != TierNone || g.Available || !strings.Contains(g.Why, c.message) {
			t.Errorf("%s:\n%s", c.message, report)
		}
	}
}
