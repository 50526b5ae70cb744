package cas

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/internal/testkit/suitetest"
)

// The test uses the result as the runner does: to give an instance's files to their agent.
//
//skerry:test slow
func TestChangedDirsLeadToEveryChange(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing owners needs root")
	}
	const agent = 7
	eachTracking(t, func(t *testing.T, cfg Config) {
		for _, seed := range suitetest.SampleRange(t, 1, suitetest.Size(2, 50)) {
			f := newTracked(t, cfg)
			c := churn{rand.New(rand.NewPCG(uint64(seed), 1)), f.dir, f.dir + ".outside"}
			must(t, os.Mkdir(c.outside, 0o755))
			for round := range 150 {
				for range 1 + c.IntN(4) {
					_, _ = c.step() // some fail
					if c.IntN(4) == 0 {
						_ = os.Lchown(c.entry(), 0, 0)
					}
					if c.IntN(4) == 0 { // another command's commit takes the events
						f.snapshot(nil)
					}
				}
				dirs, known := f.s.ChangedDirs("k")
				if !known {
					dirs = instancefs.Everything()
				}
				must(t, instancefs.Changes(dirs).Chown(f.dir, agent, agent))
				must(t, filepath.WalkDir(f.dir, func(path string, _ fs.DirEntry, _ error) error {
					info, err := os.Lstat(path)
					if err == nil && info.Sys().(*syscall.Stat_t).Uid != agent {
						err = fmt.Errorf("seed %d, round %d: %s is not in %v", seed, round, path, dirs)
					}
					return err
				}))
				f.snapshot(nil)
			}
		}
	})
}

func TestChangedDirsLeaveOutTheRest(t *testing.T) {
	eachTracking(t, func(t *testing.T, cfg Config) {
		f := newTracked(t, cfg)
		must(t, firstError(os.MkdirAll(f.dir+"/a/b/c", 0o755), os.MkdirAll(f.dir+"/z", 0o755)))
		f.settle()
		f.s.ChangedDirs("k")
		if dirs, known := f.s.ChangedDirs("k"); !known || len(dirs) > 0 {
			t.Errorf("without a change: %v, %v", dirs, known)
		}
		must(t, os.WriteFile(f.dir+"/a/b/new", nil, 0o644))
		f.check("a new file")
		if dirs, _ := f.s.ChangedDirs("k"); !slices.Equal(slices.Collect(maps.Keys(dirs)), []string{"a/b"}) || dirs["a/b"]["c"] == 0 {
			t.Errorf("after a new file: %v", dirs)
		}
	})
}
