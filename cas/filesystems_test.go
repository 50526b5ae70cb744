package cas

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

func mountImage(t *testing.T, kind string, options ...string) string {
	requireRoot(t)
	image, dir := t.TempDir()+"/image", t.TempDir()
	writeFile(t, image, "")
	must(t, os.Truncate(image, 320<<20))
	for _, args := range [][]string{append([]string{"mkfs." + kind, "-q", image}, options...), {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			missing(t, fmt.Sprintf("%s: %v: %s", args[0], err, out))
		}
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

func mountFileSystem(t *testing.T, kind string) string {
	if kind != "tmpfs" && kind != "ramfs" {
		return mountImage(t, kind)
	}
	dir := t.TempDir()
	mountMemory(t, kind, dir)
	return dir
}

func mountOverlay(t *testing.T, layers string) string {
	dir := t.TempDir()
	for _, name := range []string{"/lower", "/upper", "/work"} {
		must(t, os.Mkdir(layers+name, 0o755))
	}
	if err := unix.Mount("overlay", dir, "overlay", 0, fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", layers)); err != nil {
		missing(t, fmt.Sprintf("cannot mount an overlay: %v", err))
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

//skerry:test slow
func TestI11SnapshotsOnEveryFileSystem(t *testing.T) {
	for _, fs := range suitetest.Sample(t, 4, []struct {
		kind                      string
		overlay, tracked, stamped bool
	}{
		{kind: "ext4", tracked: true, stamped: true},
		{kind: "xfs", tracked: true, stamped: true},
		{kind: "btrfs", tracked: true, stamped: true},
		{kind: "tmpfs", tracked: true},
		{kind: "ramfs"},
		{kind: "ext4", overlay: true, stamped: true},
		{kind: "tmpfs", overlay: true},
	}) {
		t.Run(fmt.Sprint(fs.kind, " overlay=", fs.overlay), func(t *testing.T) {
			mount, modes := mountFileSystem(t, fs.kind), []Tracking{TrackingAuto}
			if fs.overlay {
				mount = mountOverlay(t, mount)
			}
			checkLateName(t, mount)
			if fs.tracked {
				modes = append(modes, TrackingInotify, TrackingOff)
			}
			for _, mode := range suitetest.Sample(t, 1, modes) {
				for seed := range suitetest.Size(1, 20) {
					t.Run(fmt.Sprint(mode, " seed ", seed), func(t *testing.T) {
						f := newTrackedIn(t, Config{Tracking: mode}, fmt.Sprint(mount, "/", mode, seed))
						f.untracked = !fs.tracked || mode == TrackingOff
						checkMappedWrite(f, fs.stamped || !f.untracked)
						if !f.untracked {
							checkRenames(f)
						}
						churnAndCompare(t, f, uint64(seed), map[string]bool{})
					})
				}
			}
		})
	}
}

// checkMappedWrite changes a file that the stat cache trusts. With cheap, the
// snapshot must not read its neighbours.
func checkMappedWrite(f *trackedFixture, cheap bool) {
	before := f.settle().Tree
	must(f.t, churn{Rand: rand.New(rand.NewPCG(1, 0)), outside: f.dir + "/.."}.writeMapped(f.dir+"/1/2/3", true))
	res := f.check("a read and a write through a mapping")
	if res.Tree == before {
		f.t.Fatal("the write changed nothing")
	}
	if cheap && res.NewFiles != 1 && res.FullWalk != WalkOverflow { // other programs can overflow a fanotify queue
		f.t.Errorf("%d files were read, want 1", res.NewFiles)
	}
}

// checkLateName adds a name between the opening of a directory and its watch, where no event reports it.
func checkLateName(t *testing.T, dir string) {
	fd, err := unix.Open(dir, openDirFlags, 0)
	must(t, err)
	defer unix.Close(fd)
	writeFile(t, dir+"/late", "")
	if names, err := listNames(fd); !slices.Contains(names, "late") {
		t.Errorf("listed %q, %v", names, err)
	}
}
