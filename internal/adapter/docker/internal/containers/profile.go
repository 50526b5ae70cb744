package containers

import (
	"math"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/linuxcap"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// granted are the capabilities of an instance's root.
var granted = strings.Fields("CHOWN DAC_OVERRIDE FOWNER FSETID KILL SETGID SETUID SETPCAP SETFCAP NET_BIND_SERVICE SYS_CHROOT NET_RAW MKNOD AUDIT_WRITE")

const allCapabilities = "ALL"

// newerOptions only got a warning before runners could apply them, so an older runner still starts the container.
var newerOptions = instanceio.Optional{"dockerDefaults": "Docker's default variables", "readOnlyRoot": "--read-only", "dropCapabilities": "--cap-drop",
	"ulimits": "--ulimit", "extraGroups": "--group-add", "cpuShares": "--cpu-shares", "init": "Docker's process 1",
	"noNewPrivileges": "--security-opt " + noNewPrivileges, "maxProcesses": "--pids-limit"}

// checkProfile leaves ulimits and groups to the start, as Docker does.
func (d *draft) checkProfile() error {
	h := &d.HostConfig
	if h.CPUShares < 0 {
		return invalid("CpuShares: %d is negative; use a weight such as 512, or 0 for the default", h.CPUShares)
	}
	for field, names := range map[string][]string{"CapAdd": h.CapAdd, "CapDrop": h.CapDrop} {
		for _, name := range names {
			if linuxcap.Number(name) < 0 && !strings.EqualFold(name, allCapabilities) {
				return invalid("%s: unknown capability: %.64q; use a name such as NET_RAW, or ALL", field, name)
			}
		}
	}
	for _, name := range h.CapAdd {
		if !slices.Contains(granted, linuxcap.Normalize(name)) {
			d.warn("Skerry never grants the capability %s; the container runs without it", name)
		}
	}
	return nil
}

// addProfile sets what applies to each process of a container.
func addProfile(s *skerryv1.InstanceSpec, h *container.HostConfig) {
	s.DockerDefaults = true
	s.ReadOnlyRoot = h.ReadonlyRootfs
	s.DropCapabilities = dropped(h.CapAdd, h.CapDrop)
	s.ExtraGroups = h.GroupAdd
	s.Init = new(h.Init != nil && *h.Init)
	s.NoNewPrivileges = hasNoNewPrivileges(h.SecurityOpt)
	if h.PidsLimit != nil {
		s.MaxProcesses = uint32(min(max(*h.PidsLimit, 0), math.MaxUint32))
	}
	s.CpuShares = uint32(min(max(h.CPUShares, 0), math.MaxUint32))
	for _, u := range h.Ulimits {
		if u == nil || strings.EqualFold(u.Name, "locks") { // Linux ignores that one
			continue
		}
		name := strings.ToLower(u.Name)
		s.Ulimits = slices.DeleteFunc(s.Ulimits, func(earlier *skerryv1.Ulimit) bool { return earlier.Name == name })
		s.Ulimits = append(s.Ulimits, &skerryv1.Ulimit{Name: name, Soft: u.Soft, Hard: u.Hard})
	}
}

// dropped returns the granted capabilities that a container loses. In Docker, adding a name wins
// over dropping it, but dropping a name wins over adding ALL.
func dropped(add, drop []string) []string {
	has := func(list []string, name string) bool {
		return slices.ContainsFunc(list, func(given string) bool { return linuxcap.Normalize(given) == name })
	}
	return slices.DeleteFunc(slices.Clone(granted), func(name string) bool {
		if has(add, allCapabilities) {
			return !has(drop, name)
		}
		return has(add, name) || !has(drop, name) && !has(drop, allCapabilities)
	})
}
