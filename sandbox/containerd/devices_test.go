package containerd

import (
	"errors"
	"os"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"
)

func TestI7DeviceCgroupAllowsOnlyMountedDevices(t *testing.T) {
	doc := plain()
	doc.Mounts = append(doc.Mounts, specs.Mount{Destination: "/dev/chip", Type: "bind", Source: "/dev/zero", Options: []string{"bind", "dev"}})
	got, err := newBackend(t, "").adapt("ex_1", "/exec", doc)
	if err != nil {
		t.Fatal(err)
	}
	if r := got.Linux.Resources.Devices; len(r) != 2 || r[0].Allow || !r[1].Allow || r[1].Type != "c" || *r[1].Major != 1 || *r[1].Minor != 5 {
		t.Errorf("rules %+v", r)
	}
}

func TestMountPointsFollowLinksWithinTheImage(t *testing.T) {
	outside := t.TempDir()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = root.Close() }()
	if err := errors.Join(root.Symlink("usr/lib", "lib"), root.Symlink(outside, "opt"), createPoints(root, []mountPoint{{"/lib/libdcmi.so", true}, {"/opt/driver", false}})); err != nil {
		t.Fatal(err)
	}
	for name, dir := range map[string]bool{"usr/lib/libdcmi.so": false, outside[1:] + "/driver": true} {
		if info, err := root.Stat(name); err != nil || info.IsDir() != dir {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	if entries, err := os.ReadDir(outside); err != nil || len(entries) > 0 {
		t.Errorf("outside the image: %v, %v", entries, err)
	}
}
