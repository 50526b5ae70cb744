package runnerd

import (
	"maps"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox"
)

// reportWithLimit returns the report of a daemon that has no other resource limit.
func reportWithLimit(backend string, resource int, limit unix.Rlimit) *skerryv1.SettingsReport {
	inherited := inheritedState(backend, func(asked int) unix.Rlimit {
		if asked == resource {
			return limit
		}
		return unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	})
	return DefaultConfig().settingsReport(hostFacts{backend: backend, inherited: inherited})
}

func TestEachInheritedLimitIsComparedAndNamed(t *testing.T) {
	const unlimited = unix.RLIM_INFINITY
	both := func(n uint64) unix.Rlimit { return unix.Rlimit{Cur: n, Max: n} }
	type difference struct {
		resource    int
		home, there unix.Rlimit
		want        string
	}
	differences := []difference{
		{unix.RLIMIT_MEMLOCK, both(unlimited), both(64 << 30), "LimitMEMLOCK="},
		{unix.RLIMIT_MEMLOCK, both(8 << 20), both(64 << 10), "LimitMEMLOCK="},
		{unix.RLIMIT_MEMLOCK, both(63 << 30), both(64 << 30), ""},
		{unix.RLIMIT_NPROC, both(63000), both(64000), ""},
		{unix.RLIMIT_SIGPENDING, both(63000), both(64000), ""},
		{unix.RLIMIT_CORE, both(0), both(unlimited), ""},
	}
	for name, resource := range comparedLimits {
		soft := unix.Rlimit{Cur: 10, Max: unlimited}
		differences = append(differences, difference{resource, both(unlimited), soft, name + "="}, difference{resource, soft, both(10), name + "="})
	}
	for _, d := range differences {
		home, there := reportWithLimit(sandbox.Bubblewrap, d.resource, d.home), reportWithLimit(sandbox.Bubblewrap, d.resource, d.there)
		var command visit.Command
		got := command.Obstacle(command.Terms("r1", home.Command, home.Content), there)
		if (got == "") != (d.want == "") || !strings.Contains(got, d.want) {
			t.Errorf("%+v: got the obstacle %q", d, got)
		}
	}
}

func TestCommandsOfContainerdInheritOnlyTheLimitOfLockedMemory(t *testing.T) {
	for resource, want := range map[int]bool{unix.RLIMIT_STACK: false, unix.RLIMIT_MEMLOCK: true} {
		low := reportWithLimit(sandbox.Containerd, resource, unix.Rlimit{Cur: 1 << 20, Max: 1 << 20})
		high := reportWithLimit(sandbox.Containerd, resource, unix.Rlimit{Cur: 1 << 30, Max: 1 << 30})
		if compared := !maps.Equal(low.Content, high.Content); compared != want {
			t.Errorf("resource %d is compared: %t", resource, compared)
		}
	}
}
