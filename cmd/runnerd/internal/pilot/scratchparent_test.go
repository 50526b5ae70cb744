package pilot

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestAPilotPrefersAScratchThatWorks(t *testing.T) {
	inspect := func(dir string) (bool, error) {
		if dir == "nfs" {
			return false, errors.New("it is on NFS")
		}
		return strings.HasPrefix(dir, "hardened"), nil
	}
	for _, tt := range []struct{ dirs, want, said string }{
		{"a b", "a", ""},
		{"hardened nfs b", "b", "hardened is mounted noexec"},
		{"nfs hardened1 hardened2", "hardened1", "WARN msg=\"scratch is mounted noexec"},
		{"nfs", "", "on NFS; set the pool's scratch"},
	} {
		var log strings.Builder
		got, err := chooseParent(strings.Fields(tt.dirs), inspect, slog.New(slog.NewTextHandler(&log, nil)))
		if said := fmt.Sprint(log.String(), err); got != tt.want || !strings.Contains(said, tt.said) {
			t.Errorf("%s: got %q, with %s", tt.dirs, got, said)
		}
	}
}

func TestAScratchOfAnUnknownTypeComesLast(t *testing.T) {
	if got := strings.Join(localFirst([]string{"/proc", "/dev/shm/absent", "/dev/shm"}), " "); got != "/dev/shm/absent /dev/shm /proc" {
		t.Error(got)
	}
}
