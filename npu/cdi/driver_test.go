package cdi

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
	"skerry.internal/npu/nputest"
)

// host is a directory with specs and device nodes.
type host struct {
	Config
	t    testing.TB
	root string
}

func newHost(t testing.TB) host {
	t.Helper()
	root := t.TempDir()
	h := host{t: t, root: root, Config: Config{Dirs: []string{root + "/etc", root + "/run"}}}
	for _, dir := range []string{"/etc", "/run", "/dev", "/lib"} {
		if err := os.Mkdir(root+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func (h host) node(name string, mode uint32, gid int) {
	h.t.Helper()
	path := filepath.Join(h.root, "dev", name)
	if err := unix.Mknod(path, unix.S_IFCHR|mode, int(unix.Mkdev(1, 3))); err != nil {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" && os.Geteuid() == 0 {
			h.t.Fatal(err)
		}
		h.t.Skip("no device node without root: ", err)
	}
	if err := unix.Chmod(path, mode); err != nil {
		h.t.Fatal(err)
	}
	if err := os.Chown(path, 0, gid); err != nil {
		h.t.Fatal(err)
	}
}

// spec writes one, in which ROOT is the host's directory.
func (h host) spec(name, text string) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(h.root, name), []byte(strings.ReplaceAll(text, "ROOT", h.root)), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

// cards is a spec of a vendor's with so many cards, and what else its edits are.
func cards(n int, more string) string {
	var b strings.Builder
	b.WriteString("cdiVersion: 1.0.0\nkind: example.com/npu\ndevices:\n")
	var all string
	for i := range n {
		fmt.Fprintf(&b, "- name: \"%d\"\n  containerEdits: {deviceNodes: [{path: /dev/card%d, hostPath: ROOT/dev/card%d}]}\n", i, i, i)
		fmt.Fprintf(&b, "- name: card-%c7f\n  containerEdits: {deviceNodes: [{path: /dev/card%d, hostPath: ROOT/dev/card%d}]}\n", 'a'+i, i, i)
		all += fmt.Sprintf("{path: /dev/card%d, hostPath: ROOT/dev/card%d},", i, i)
	}
	fmt.Fprintf(&b, "- name: all\n  containerEdits: {deviceNodes: [%s]}\n", all)
	b.WriteString("containerEdits:\n  deviceNodes: [{path: /dev/manager, hostPath: ROOT/dev/manager}]\n")
	return b.String() + more
}

func conforming(t *testing.T) host {
	h := newHost(t)
	for _, n := range []string{"card0", "card1", "card2", "manager"} {
		h.node(n, 0o666, 0)
	}
	h.spec("etc/npu.yaml", cards(3, "  mounts: [{hostPath: ROOT/lib, containerPath: /opt/vendor/lib, options: [ro]}]\n"))
	return h
}

func TestConformance(t *testing.T) {
	nputest.Run(t, nputest.Host{
		Healthy: func(t *testing.T) npu.Driver { return New(conforming(t).Config) },
		Damaged: func(t *testing.T) npu.Driver {
			h := conforming(t)
			h.spec("run/other.json", "{")
			return New(h.Config)
		},
	})
}

func scan(t *testing.T, h host) npu.Scan {
	t.Helper()
	s, err := New(h.Config).Scan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func listed(devices []npu.Device) string {
	var out []string
	for _, d := range devices {
		text := string(d.ID)
		if d.Fault != nil {
			text += " " + string(d.Fault.Reason)
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// One card is offered once, whatever names it has.
func TestPieces(t *testing.T) {
	h := conforming(t)
	if got := listed(scan(t, h).Devices); got != "example.com/npu=0, example.com/npu=1, example.com/npu=2" {
		t.Error(got)
	}
	// Parts of a card share its node, and have one more each.
	h.node("part1", 0o666, 0)
	h.node("part2", 0o666, 0)
	h.spec("etc/npu.yaml", `{cdiVersion: 0.5.0, kind: example.com/part, devices: [
  {name: "0:0", containerEdits: {deviceNodes: [{path: /dev/card0, hostPath: ROOT/dev/card0}, {path: /dev/part1, hostPath: ROOT/dev/part1}]}},
  {name: "0:1", containerEdits: {deviceNodes: [{path: /dev/card0, hostPath: ROOT/dev/card0}, {path: /dev/part2, hostPath: ROOT/dev/part2}]}},
  {name: all, containerEdits: {deviceNodes: [{path: /dev/card0, hostPath: ROOT/dev/card0}, {path: /dev/part1, hostPath: ROOT/dev/part1}, {path: /dev/part2, hostPath: ROOT/dev/part2}]}}]}`)
	if got := listed(scan(t, h).Devices); got != "example.com/part=0:0, example.com/part=0:1" {
		t.Error(got)
	}
}

func TestKinds(t *testing.T) {
	h := newHost(t)
	h.node("card0", 0o666, 0)
	h.node("manager", 0o666, 0)
	h.spec("etc/a.yaml", strings.Replace(cards(1, ""), "example.com/npu", "nvidia.com/gpu", 1))
	if New(h.Config).Present() || len(scan(t, h).Devices) != 0 {
		t.Error("devices that another driver finds are offered")
	}
	h.Kinds = []string{"nvidia.com/gpu"}
	if !New(h.Config).Present() || listed(scan(t, h).Devices) != "nvidia.com/gpu=0" {
		t.Error("a kind that the operator names")
	}
	if New(Config{Dirs: []string{h.root + "/none"}}).Present() {
		t.Error("devices without specs")
	}
}

func TestNeeds(t *testing.T) {
	h := newHost(t)
	h.node("card0", 0o660, 54321)
	h.node("manager", 0o660, 54322)
	h.spec("lib/x", "")
	h.spec("run/npu.yaml", cards(1, `  env: [MODE=a=b, "LD_LIBRARY_PATH=/opt/vendor/lib:/opt/vendor/more", "PATH=/opt/vendor/bin"]
  additionalGids: [0, 54323]
  mounts: [{hostPath: ROOT/lib/x, containerPath: /etc/vendor.conf}]
  hooks:
  - {hookName: createContainer, path: /usr/bin/vendor-ctk, args: [vendor-ctk, hook, update-ldcache, --folder, /usr/lib/x86_64-linux-gnu, --folder=/opt/vendor/cuda]}
  - {hookName: createContainer, path: /usr/bin/vendor-ctk, args: [vendor-ctk, create-symlinks, --link, "x::/usr/bin/env"]}
  - {hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, create-symlinks, --link, "../card1::/dev/dri/by-path/pci-0000:01:00.0-card"]}
  - {hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, update-application-profile]}
`))
	d := New(h.Config)
	got, err := d.Needs(scan(t, h).Devices)
	if err != nil {
		t.Fatal(err)
	}
	want := npu.Needs{
		Nodes:   []npu.Node{{Host: h.root + "/dev/manager", Sandbox: "/dev/manager"}, {Host: h.root + "/dev/card0", Sandbox: "/dev/card0"}},
		Mounts:  []npu.Mount{{Host: h.root + "/lib/x", Sandbox: "/etc/vendor.conf"}},
		Env:     map[string]string{"MODE": "a=b"},
		Paths:   map[string][]string{"LD_LIBRARY_PATH": {"/opt/vendor/lib", "/opt/vendor/more", "/opt/vendor/cuda"}, "PATH": {"/opt/vendor/bin"}},
		Groups:  []int{54322, 54323, 54321},
		Visible: []npu.DeviceID{"example.com/npu=0"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	if _, err := d.Needs([]npu.Device{{ID: "example.com/npu=7"}}); err == nil || !strings.Contains(err.Error(), "GONE") {
		t.Errorf("%v", err)
	}
}

// What a sandbox can't have keeps the device from being offered, with why.
func TestFaults(t *testing.T) {
	tests := map[string]struct {
		edits, want string
	}{
		"hook":         {"hooks: [{hookName: prestart, path: /usr/bin/setup, args: [setup, --all]}]", "NOT_SUPPORTED: the spec has the hook setup (setup --all)"},
		"links":        {"hooks: [{hookName: createContainer, path: /x, args: [x, create-symlinks, --link, 'a::/dev/vendor/a']}]", "the hook create-symlinks"},
		"links away":   {"hooks: [{hookName: createContainer, path: /x, args: [x, create-symlinks, --link, 'a::/usr/lib/gone.so']}]", "the hook create-symlinks"},
		"interface":    {"netDevices: [{hostInterfaceName: ib0, name: ib0}]", "NOT_SUPPORTED: the spec asks for the network interface ib0"},
		"RDT":          {"intelRdt: {closID: a}", "a class of Intel RDT"},
		"no node":      {"deviceNodes: [{path: /dev/gone, hostPath: ROOT/dev/gone}]", "NO_DEVICE_NODE"},
		"no device":    {"deviceNodes: [{path: /dev/x, hostPath: ROOT/lib}]", "is not a character device"},
		"node outside": {"deviceNodes: [{path: /run/x, hostPath: ROOT/dev/manager}]", "which is not below /dev"},
		"root's":       {"deviceNodes: [{path: /dev/root, hostPath: ROOT/dev/root}]", "NOT_PERMITTED"},
		"same place":   {"deviceNodes: [{path: /dev/card0, hostPath: ROOT/dev/manager}]", "would both be at /dev/card0"},
		"writable":     {"mounts: [{hostPath: ROOT/lib, containerPath: /x, options: [rw]}]", "asks to write to the host's"},
		"tmpfs":        {"mounts: [{hostPath: tmpfs, containerPath: /x, type: tmpfs}]", "a mount of type tmpfs"},
		"over /dev":    {"mounts: [{hostPath: ROOT/lib, containerPath: /dev/x}]", "asks for a mount at /dev/x"},
		"stale":        {"mounts: [{hostPath: ROOT/lib/gone, containerPath: /x}]", "NOT_READY"},
		"two mounts":   {"mounts: [{hostPath: ROOT/lib, containerPath: /x}, {hostPath: ROOT/dev, containerPath: /x}]", "two mounts at /x"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.node("card0", 0o666, 0)
			h.node("manager", 0o666, 0)
			h.node("root", 0o660, 0)
			h.spec("etc/a.yaml", "cdiVersion: 1.1.0\nkind: example.com/npu\ndevices: [{name: card0, containerEdits: {deviceNodes: [{path: /dev/card0, hostPath: ROOT/dev/card0}]}}]\ncontainerEdits: {"+test.edits+"}")
			s := scan(t, h)
			if len(s.Devices) != 1 || s.Devices[0].Fault == nil || !strings.Contains(s.Devices[0].Fault.Error(), test.want) {
				t.Fatalf("%+v", s)
			}
			if _, err := New(h.Config).Needs(s.Devices); err == nil {
				t.Error("a sandbox gets it anyhow")
			}
			if strings.Contains(test.want, "hook") {
				h.IgnoreHooks = []string{"setup", "create-symlinks"}
				if d := scan(t, h).Devices[0]; d.Fault != nil {
					t.Errorf("an ignored hook: %v", d.Fault)
				}
			}
		})
	}
}

// The probe runs in sandboxes; here its program is tried with nodes of the host.
func TestProbe(t *testing.T) {
	h := newHost(t)
	h.node("card0", 0o666, 0)
	h.node("manager", 0o666, 0)
	h.spec("etc/a.yaml", cards(1, ""))
	p := New(h.Config).Probe(scan(t, h).Devices[0])
	if !slices.Equal(p.Argv[4:], []string{"/dev/manager", "/dev/card0"}) {
		t.Errorf("%q", p.Argv)
	}
	for node, fails := range map[string]bool{"/dev/null": false, "/dev/gone": true, "/etc/passwd": true} {
		err := exec.Command(p.Argv[0], append(slices.Clone(p.Argv[1:4]), "/dev/null", node)...).Run()
		if (err != nil) != fails {
			t.Errorf("%s: %v", node, err)
		}
	}
	if p.Judge(0, nil) != nil {
		t.Error("a passed probe")
	}
}

func TestLinksBecomeMounts(t *testing.T) {
	h := conforming(t)
	if out, err := exec.Command("gcc", "-shared", "-Wl,-soname,libx.so.1", "-o", h.root+"/lib/libx.so.5.5", "-xc", "/dev/null").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	h.BusOf = func(node string) string { return map[string]string{h.root + "/dev/card0": "0000:3b:00.0"}[node] }
	spec := func(links string) {
		h.spec("etc/npu.yaml", cards(1, `  mounts: [{hostPath: ROOT/lib/libx.so.5.5, containerPath: /usr/lib64/libx.so.5.5}]
  hooks: [{hookName: createContainer, path: /x, args: [x, create-symlinks, `+links+`]}]`))
	}
	spec(`--link, "../libx.so::/usr/lib64/gbm/x_gbm.so", --link, "libx.so.1::/usr/lib64/libx.so"`)
	needs, err := New(h.Config).Needs(scan(t, h).Devices)
	if err != nil || !slices.Equal(needs.PCIDevices, []string{"0000:3b:00.0"}) {
		t.Fatalf("%+v, %v", needs, err)
	}
	for _, place := range []string{"/usr/lib64/gbm/x_gbm.so", "/usr/lib64/libx.so", "/.skerry/lib/libx.so"} {
		mount := npu.Mount{Host: h.root + "/lib/libx.so.5.5", Sandbox: place}
		if !slices.Contains(needs.InImage.Mounts, mount) || slices.Contains(needs.Mounts, mount) == strings.HasPrefix(place, "/usr/") {
			t.Errorf("%s: %v, in an image %v", place, needs.Mounts, needs.InImage.Mounts)
		}
	}
	spec(`--link, "liba.so::/usr/lib64/libb.so", --link, "libb.so::/usr/lib64/liba.so"`)
	if scan(t, h).Devices[0].Fault == nil {
		t.Error("a loop of links is accepted")
	}
}
