package devices

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// A visit needs the workspace's size twice, and leaves a tenth of the disk free.
func TestAVisitNeedsDiskSpace(t *testing.T) {
	t.Parallel()
	s := site{devtest.NewApart(t, ""), t}
	config := chips(1, "") + "store: {min_free: 16MiB}\n"
	s.More = map[string]string{"r1": config, "r2": config}
	small := filepath.Join(s.Dir, "r2")
	if err := os.Mkdir(small, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, small, "330m")
	for name := range s.More {
		s.Node(name)
		s.Up(name)
		s.awaitFree(name)
	}
	large, medium := s.Mover("large"), s.Mover("medium")
	large.On(t, "r1", "head -c 160M /dev/urandom > data")
	medium.On(t, "r1", "head -c 100M /dev/urandom > data")
	s.hold("r1", 1)
	release := s.hold("r2", 1)

	tooLarge := large.Start(t, "true", onChips(1))
	s.awaitReason(large, tooLarge.Id, "its disk has too little free space")
	e := medium.Start(t, "stat -c %s data", onChips(1))
	s.Eventually("the copy has taken its share of the disk", func() bool {
		var disk syscall.Statfs_t
		return syscall.Statfs(small, &disk) == nil && disk.Bavail*uint64(disk.Bsize) < 200<<20
	})
	s.Eventually("the leader knows that", func() bool { return s.RunnerNamed("r2").GetRoom().GetDiskFree() < 200<<20 })
	release()
	s.wantRun(medium, e, "r2", "104857600\n")
	s.awaitReason(large, tooLarge.Id, "its disk has too little free space")
}
