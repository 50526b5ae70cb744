package hostmounts

import (
	"path/filepath"
	"syscall"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestLackOfDescriptorsDoesNotTurnAMountIntoACopy(t *testing.T) {
	var p Policy
	mounts := []*skerryv1.InstanceMount{{HostPath: filepath.Join(t.TempDir(), "absent")}}
	if err := p.Allow("container", "key", mounts); RefusalOf(err, mounts) == nil {
		t.Errorf("without the source: %v", err)
	}
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	if err := p.Allow("container", "key", mounts); err == nil || RefusalOf(err, mounts) != nil {
		t.Errorf("without descriptors: %v", err)
	}
}
