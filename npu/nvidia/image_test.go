package nvidia

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// On Debian, libcuda.so.1 leads through alternatives to a directory of the driver.
func TestImagesGetTheDriversLibrariesWithoutConfiguration(t *testing.T) {
	h := three(t)
	build := exec.Command("bash", "-ec", `mkdir current; ln -s current/libcuda.so.550.90 libcuda.so.1; cd current
for file in libcuda.so.550.90 libnvidia-ml.so.550.90 libnvidia-ml.so.535.1 libz.so.1.3; do gcc -shared -Wl,-soname,${file%%.*}.so.1 -o $file -xc /dev/null; done`)
	build.Dir = h.root + "/lib"
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	defer func(dirs []string) { systemLibraries = dirs }(systemLibraries)
	systemLibraries, h.Libraries = h.Libraries, []string{}
	needs, err := New(h.Config).Needs(h.scan().Devices[:1])
	if err != nil || len(needs.Mounts) != 1 || needs.InImage == nil {
		t.Fatalf("%+v, %v", needs, err)
	}
	var names []string
	for _, m := range needs.InImage.Mounts[1:] {
		names = append(names, strings.TrimPrefix(m.Sandbox, "/.skerry/lib/"))
		if !strings.HasSuffix(m.Host, ".550.90") {
			t.Errorf("%s is %s", m.Sandbox, m.Host)
		}
	}
	want := []string{"libcuda.so.550.90", "libcuda.so.1", "libcuda.so", "libnvidia-ml.so.550.90", "libnvidia-ml.so.1", "libnvidia-ml.so"}
	if !slices.Equal(names, want) || !slices.Equal(needs.InImage.Paths["LD_LIBRARY_PATH"], []string{"/.skerry/lib"}) {
		t.Errorf("%v, %v", names, needs.InImage.Paths)
	}
}

func TestBusOf(t *testing.T) {
	d := New(three(t).Config)
	for node, want := range map[string]string{"/dev/nvidia2": busOf(2), "/dev/nvidia7": "", "/dev/nvidiactl": "", "/dev/card1": ""} {
		if got := d.BusOf(node); got != want {
			t.Errorf("%s is at %q, want %q", node, got, want)
		}
	}
}
