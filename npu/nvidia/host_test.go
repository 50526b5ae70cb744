package nvidia

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
)

// host is a directory that stands for a host's: device nodes, the kernel driver's
// files, tool and libraries.
type host struct {
	Config
	t    testing.TB
	root string
}

func newHost(t testing.TB) host {
	t.Helper()
	root := t.TempDir()
	h := host{t: t, root: root, Config: Config{Dev: root + "/dev", Proc: root + "/proc", SMI: root + "/nvidia-smi", Libraries: []string{root + "/lib"}, Timeout: time.Minute}}
	for _, dir := range []string{h.Dev, h.Libraries[0]} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func (h host) node(name string, mode uint32, gid int) {
	h.t.Helper()
	path := filepath.Join(h.Dev, name)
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

func (h host) write(name, text string, mode os.FileMode) {
	h.t.Helper()
	path := filepath.Join(h.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		h.t.Fatal(err)
	}
}

// bus addresses go against the order of the nodes, as they do on real boards.
func busOf(i int) string { return fmt.Sprintf("0000:%02x:00.0", 0x90-16*i) }

// card puts GPU i into /proc and /dev.
func (h host) card(i int) {
	h.t.Helper()
	h.write("proc/gpus/"+busOf(i)+"/information", fmt.Sprintf("Model: \t\t NVIDIA A100\nGPU UUID: \t GPU-%d\nBus Type: \t PCIe\nBus Location: \t %s\nDevice Minor: \t %d\nGPU Excluded:\t No\n", i, busOf(i), i), 0o644)
	h.node(fmt.Sprintf("nvidia%d", i), 0o666, 0)
}

// xmlOf is what the tool prints of GPU i, with more elements.
func xmlOf(i int, more string) string {
	return fmt.Sprintf(`<gpu id="0000%s"><product_name>NVIDIA A100</product_name><minor_number>%d</minor_number>%s</gpu>`, strings.ToUpper(busOf(i)), i, more)
}

func logOf(gpus ...string) string {
	return "<?xml version=\"1.0\" ?>\n<!DOCTYPE nvidia_smi_log SYSTEM \"nvsmi_device_v12.dtd\">\n<nvidia_smi_log><driver_version>535.54.03</driver_version><cuda_version>12.2</cuda_version>" +
		strings.Join(gpus, "\n") + "</nvidia_smi_log>\n"
}

// tool prints this for all GPUs.
func (h host) tool(out string) {
	h.t.Helper()
	h.write("out.xml", out, 0o644)
	h.script("[ \"$*\" = '-q -x' ] && exec cat \"$(dirname \"$0\")/out.xml\"; exit 2")
}

func (h host) script(text string) {
	h.t.Helper()
	h.write("nvidia-smi", "#!/bin/sh\n"+text+"\n", 0o755)
}

func (h host) scan() npu.Scan {
	h.t.Helper()
	s, err := New(h.Config).Scan(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

// three is a host with three GPUs that are well.
func three(t testing.TB) host {
	h := newHost(t)
	for i := range 3 {
		h.card(i)
	}
	h.node("nvidiactl", 0o666, 0)
	h.node("nvidia-uvm", 0o666, 0)
	h.tool(logOf(xmlOf(0, ""), xmlOf(1, ""), xmlOf(2, "")))
	return h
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
