package ascend

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
)

// host is a directory that stands for a host's: device nodes, tool and driver.
type host struct {
	Config
	t testing.TB
}

func newHost(t testing.TB) host {
	t.Helper()
	root := t.TempDir()
	h := host{t: t, Config: Config{Dev: root + "/dev", SMI: root + "/npu-smi", Driver: root + "/driver", Toolkit: root + "/toolkit", Etc: root + "/etc", Timeout: time.Minute}}
	for _, dir := range []string{h.Dev, h.Driver, h.Toolkit, h.Etc} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func (h host) node(name string, mode uint32, gid int) {
	h.t.Helper()
	path := filepath.Join(h.Dev, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		h.t.Fatal(err)
	}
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

// tool is a script that prints what npu-smi would.
func (h host) tool(info, mapping string) {
	h.t.Helper()
	h.write("info.txt", info)
	h.write("mapping.txt", mapping)
	h.script("dir=$(dirname \"$0\")\ncase \"$*\" in\ninfo) cat \"$dir/info.txt\";;\n'info -m') cat \"$dir/mapping.txt\";;\n*) exit 9;;\nesac\n")
}

func (h host) write(name, text string) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(filepath.Dir(h.SMI), name), []byte(text), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

func (h host) script(text string) {
	h.t.Helper()
	if err := os.WriteFile(h.SMI, []byte("#!/bin/sh\n"+text), 0o755); err != nil {
		h.t.Fatal(err)
	}
}

func (h host) scan() npu.Scan {
	h.t.Helper()
	s, err := New(h.Config).Scan(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

func a2Rows(cards ...string) string {
	var b strings.Builder
	b.WriteString(a2Head)
	for i, health := range cards {
		b.WriteString("| " + string(rune('0'+i)) + " 910B2C | " + health + " | 99.6 50 0 / 0 |\n| 0 | 0000:1" + string(rune('0'+i)) + ":00.0 | 0 0/0 20687/65536 |\n+===+===+===+\n")
	}
	return b.String()
}

// Numbers are the mapping's, and never a card's; one chip's trouble is its own.
func TestScan(t *testing.T) {
	h := newHost(t)
	for _, n := range []string{"davinci0", "davinci2", "davinci5", "davinci_manager"} {
		h.node(n, 0o660, 54321)
	}
	h.tool(a2Rows("OK", "OK", "Critical", "OK")+"| 9 | broken |\n", "NPU ID  Chip ID  Chip Logic ID  Chip Name\n0  0  5  Ascend 910B2C\n1  0  2  Ascend 910B2C\n2  0  0  Ascend 910B2C\n3  0  3  Ascend 910B2C\n7  0  7  Ascend 910B2C\n")
	s := h.scan()
	var got []string
	for _, d := range s.Devices {
		why := "offered"
		if d.Fault != nil {
			why = string(d.Fault.Reason)
		}
		got = append(got, string(d.ID)+" card "+string(rune('0'+d.Card))+" "+filepath.Base(d.Node)+" "+why)
	}
	want := []string{
		"ascend0 card 2 davinci0 UNHEALTHY",
		"ascend2 card 1 davinci2 offered",
		"ascend3 card 3 davinci3 NO_DEVICE_NODE",
		"ascend5 card 0 davinci5 offered",
		"ascend7 card 7 davinci7 NO_DEVICE_NODE", // in the mapping alone
	}
	if !slices.Equal(got, want) {
		t.Errorf("devices\n%s", strings.Join(got, "\n"))
	}
	if len(s.Unreadable) != 1 || s.Versions["npu-smi"] != "23.0.2.1" {
		t.Errorf("%q %v", s.Unreadable, s.Versions)
	}
	if !New(h.Config).Present() || New(Config{Dev: h.Etc, SMI: h.Etc + "/none"}).Present() {
		t.Error("present")
	}
}

// A file that stands where a device node should be is none.
func TestNodeThatIsNone(t *testing.T) {
	h := newHost(t)
	h.tool(a2Rows("OK"), "NPU ID  Chip ID  Chip Logic ID  Chip Name\n0  0  0  A\n")
	if err := os.WriteFile(h.Dev+"/davinci0", nil, 0o666); err != nil {
		t.Fatal(err)
	}
	if d := h.scan().Devices[0]; d.Fault == nil || d.Fault.Reason != npu.ReasonNoNode {
		t.Errorf("%+v", d)
	}
}

// Without the mapping, chips whose table tells their number are offered, and the
// others are not, with why.
func TestScanWithoutMapping(t *testing.T) {
	h := newHost(t)
	for _, n := range []string{"davinci0", "davinci1", "davinci2", "hisi_hdc"} {
		h.node(n, 0o666, 0)
	}
	h.tool(sample(t, "310P3_25.2.1_sparse_ids.txt"), "")
	h.script("case \"$*\" in info) cat \"$(dirname \"$0\")/info.txt\";; *) echo 'not supported. ret is -8255'; exit 193;; esac\n")
	s := h.scan()
	if len(s.Devices) != 3 || s.Devices[2].ID != "ascend2" || s.Devices[2].Card != 32768 || s.Devices[2].Fault != nil {
		t.Errorf("%+v", s.Devices)
	}
	if len(s.Unreadable) != 1 || !strings.Contains(s.Unreadable[0], "NOT_SUPPORTED (-8255)") {
		t.Errorf("%q", s.Unreadable)
	}
	h.write("info.txt", a2Rows("OK", "OK"))
	for _, d := range h.scan().Devices {
		if d.Fault == nil || d.Fault.Reason != npu.ReasonNoNumber {
			t.Errorf("%+v", d)
		}
	}
}

// One failed look at the mapping does not rename all chips of the host.
func TestNumbersAreKept(t *testing.T) {
	h := newHost(t)
	for _, n := range []string{"davinci0", "davinci1", "davinci_manager"} {
		h.node(n, 0o666, 0)
	}
	h.tool(a2Rows("OK", "OK"), "NPU ID  Chip ID  Chip Logic ID  Chip Name\n0  0  1  A\n1  0  0  A\n")
	d := New(h.Config)
	ids := func() string {
		s, err := d.Scan(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		out := ""
		for _, dev := range s.Devices {
			out += string(dev.ID) + " card " + strconv.Itoa(int(dev.Card)) + "; "
		}
		return out
	}
	const want = "ascend0 card 1; ascend1 card 0; "
	if got := ids(); got != want {
		t.Fatal(got)
	}
	for range 2 {
		h.write("mapping.txt", "time-out. ret is -8006")
		if got := ids(); got != want {
			t.Errorf("without the mapping: %s", got)
		}
	}
	h.write("info.txt", strings.Replace(a2Rows("OK", "OK"), "0000:11:", "0000:77:", 1))
	if got := ids(); got != "ascend-card1-chip0 card 1; ascend1 card 0; " {
		t.Errorf("another chip in the place of one: %s", got)
	}
}

// Tools of the 950 tell no logic ids: physical ids are taken for them where they
// are exactly the nodes that there are, and the probe compares bus addresses.
func TestNumbersByNodes(t *testing.T) {
	h := newHost(t)
	mapping := "NPU ID  Slot ID  Chip ID  Chip Phy-ID  Chip Name\n0  1  0  0  Ascend950PR\n5  6  0  1  Ascend950PR\n"
	h.tool(sample(t, "950PR_25.7.rc1.txt"), mapping)
	h.node("davinci0", 0o666, 0)
	h.node("hisi_hdc", 0o666, 0)
	if d := h.scan().Devices[0]; d.Fault == nil || d.Fault.Reason != npu.ReasonNoNumber {
		t.Errorf("with a node too few: %+v", d)
	}
	h.node("davinci1", 0o666, 0)
	s := h.scan()
	if len(s.Devices) != 2 || s.Devices[1].ID != "ascend1" || s.Devices[1].Card != 5 || s.Devices[1].Fault != nil {
		t.Fatalf("%+v", s.Devices)
	}
	probe := New(h.Config).Probe(s.Devices[1])
	inside := "| 0 | Ascend950PR | OK | 195.2 44 0/0 |\n| | | BUS | 0 0/0 1/131072 |\n"
	head := strings.Split(sample(t, "950PR_25.7.rc1.txt"), "| 0 ")[0]
	if f := probe.Judge(0, []byte(head+strings.Replace(inside, "BUS", "0000:91:00.0", 1))); f != nil {
		t.Error(f)
	}
	if f := probe.Judge(0, []byte(head+strings.Replace(inside, "BUS", "0000:01:00.0", 1))); f == nil || f.Reason != npu.ReasonProbe {
		t.Errorf("another chip's node: %v", f)
	}
	if f := probe.Judge(0, []byte(sample(t, "950PR_25.7.rc1.txt"))); f == nil || f.Reason != npu.ReasonProbe {
		t.Errorf("two chips seen: %v", f)
	}
	if f := probe.Judge(172, []byte("dcmi model initialized failed, because the device is used. ret is -8020")); f == nil || f.Reason != npu.ReasonDeviceUsed {
		t.Errorf("a chip that another holds: %v", f)
	}
	if f := probe.Judge(-1, nil); f == nil || f.Reason != npu.ReasonTimeout {
		t.Errorf("ended by the limit: %v", f)
	}
}

// What is wrong with the tool itself is a typed error.
func TestToolFailures(t *testing.T) {
	tests := map[string]struct {
		script string
		want   npu.Reason
	}{
		"fails":      {"echo 'dcmi module initialize failed. ret is -8005'; exit 187\n", npu.ReasonModuleInit},
		"hangs":      {"exec sleep 20\n", npu.ReasonTimeout},
		"hands over": {"sleep 20 & exit 0\n", npu.ReasonToolFailed},
		"floods":     {"head -c 3000000 /dev/zero\n", npu.ReasonToolFailed},
		"is silent":  {"exit 0\n", npu.ReasonToolFailed},
		"is missing": {"", npu.ReasonToolMissing},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			if name == "hangs" {
				h.Timeout = 300 * time.Millisecond
			}
			if test.script != "" {
				h.script(test.script)
			}
			_, err := New(h.Config).Scan(t.Context())
			if f := (*npu.Fault)(nil); !errors.As(err, &f) || f.Reason != test.want {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestNeeds(t *testing.T) {
	h := newHost(t)
	for n, gid := range map[string]int{"davinci0": 54321, "davinci3": 54321, "davinci5": 54321, "davinci_manager": 54321, "devmm_svm": 54321, "uburma/a": 54322} {
		h.node(n, 0o660, gid)
	}
	h.node("hisi_hdc", 0o666, 99)
	for _, f := range []string{"/ascend_install.info", "/passwd"} {
		if err := os.WriteFile(h.Etc+f, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(h.Etc+"/ascend-docker-runtime.d", 0o755); err != nil {
		t.Fatal(err)
	}
	list := "/dev/davinci7\n" + h.Etc + "/passwd\n/\n/etc\nrelative\n" + h.Etc + "/../x\n/proc/self\n" + h.Etc + "/missing\n\n"
	if err := os.WriteFile(h.Etc+"/ascend-docker-runtime.d/base.list", []byte(list), 0o644); err != nil {
		t.Fatal(err)
	}
	d := New(h.Config)
	devices := []npu.Device{{ID: "ascend3", Logic: 3, Node: h.Dev + "/davinci3"}, {ID: "ascend5", Logic: 5, Node: h.Dev + "/davinci5"}}
	needs, err := d.Needs(devices)
	if err != nil {
		t.Fatal(err)
	}
	inside := map[string]string{}
	for _, n := range needs.Nodes {
		inside[n.Sandbox] = strings.TrimPrefix(n.Host, h.Dev)
	}
	if want := map[string]string{"/dev/davinci3": "/davinci3", "/dev/davinci5": "/davinci5", "/dev/davinci_manager": "/davinci_manager",
		"/dev/devmm_svm": "/devmm_svm", "/dev/hisi_hdc": "/hisi_hdc", "/dev/uburma/a": "/uburma/a"}; !reflect.DeepEqual(inside, want) {
		t.Errorf("nodes %v", inside)
	}
	slices.Sort(needs.Groups)
	if !slices.Equal(needs.Groups, []int{54321, 54322}) || needs.Env["ASCEND_RT_VISIBLE_DEVICES"] != "0,1" || !slices.Equal(needs.Visible, []npu.DeviceID{"ascend3", "ascend5"}) {
		t.Errorf("%+v", needs)
	}
	mounts := map[string]string{}
	for _, m := range needs.Mounts {
		mounts[m.Sandbox] = m.Host
	}
	want := map[string]string{h.Driver: h.Driver, h.Toolkit: h.Toolkit, "/etc/ascend_install.info": h.Etc + "/ascend_install.info", h.Etc + "/passwd": h.Etc + "/passwd"}
	for sandbox, host := range want {
		if mounts[sandbox] != host {
			t.Errorf("mount %s is %q", sandbox, mounts[sandbox])
		}
		delete(mounts, sandbox)
	}
	for sandbox := range mounts {
		if !exists(sandbox) { // the machine's own, where it has them
			t.Errorf("mount %s", sandbox)
		}
	}
	if !slices.Contains(needs.Paths["LD_LIBRARY_PATH"], h.Driver+"/lib64/common") {
		t.Errorf("%v", needs.Paths)
	}
	h.RenumberNodes = true
	if n, err := New(h.Config).Needs(devices); err != nil || n.Nodes[0].Sandbox != "/dev/davinci0" || n.Nodes[1].Sandbox != "/dev/davinci1" {
		t.Errorf("renumbered: %v, %v", n.Nodes, err)
	}
	slices.Reverse(devices)
	if _, err := d.Needs(devices); err == nil {
		t.Error("devices in descending order")
	}
	if err := os.Remove(h.Dev + "/davinci3"); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Needs(devices[1:]); err == nil {
		t.Error("a node that has gone")
	}
}
