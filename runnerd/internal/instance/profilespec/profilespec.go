// Package profilespec checks the fields of an instance's spec that adjust each of its processes.
package profilespec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/linux/linuxcap"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

const maxCapabilities, maxGroups = 64, 1024

// resources lacks RLIMIT_LOCKS, with which init marks a command's processes.
var resources = map[string]int{
	"as": unix.RLIMIT_AS, "core": unix.RLIMIT_CORE, "cpu": unix.RLIMIT_CPU, "data": unix.RLIMIT_DATA, "fsize": unix.RLIMIT_FSIZE,
	"memlock": unix.RLIMIT_MEMLOCK, "msgqueue": unix.RLIMIT_MSGQUEUE, "nice": unix.RLIMIT_NICE, "nofile": unix.RLIMIT_NOFILE,
	"nproc": unix.RLIMIT_NPROC, "rss": unix.RLIMIT_RSS, "rtprio": unix.RLIMIT_RTPRIO, "rttime": unix.RLIMIT_RTTIME,
	"sigpending": unix.RLIMIT_SIGPENDING, "stack": unix.RLIMIT_STACK,
}

var groupPattern = lazyre.New(`^[^:\x00\n]{1,64}$`)

// Parse reads dropCapabilities, ulimits, extraGroups, dockerDefaults, init, noNewPrivileges and maxProcesses.
func Parse(spec *skerryv1.InstanceSpec) (p supervisor.Profile, err error) {
	if spec.Image == "" {
		return p, CheckWithoutImage(spec)
	}
	p = supervisor.Profile{Groups: spec.ExtraGroups, DockerDefaults: spec.DockerDefaults, ProcessOne: processOne(spec),
		NoNewPrivileges: spec.NoNewPrivileges, MaxProcesses: uint64(spec.MaxProcesses)}
	if p.DropCapabilities, err = parseCapabilities(spec.DropCapabilities); err != nil {
		return p, err
	}
	if p.Ulimits, err = parseUlimits(spec.Ulimits); err != nil {
		return p, err
	}
	return p, checkGroups(spec.ExtraGroups)
}

func processOne(spec *skerryv1.InstanceSpec) string {
	switch {
	case spec.Main == nil:
		return ""
	case spec.GetInit():
		return supervisor.OneIsReaper
	case spec.Init == nil && spec.DockerDefaults: // an older listener does not say whether its container has --init
		return ""
	}
	return supervisor.OneIsMain
}

// CheckWithoutImage refuses those fields for an instance that has the host's system.
func CheckWithoutImage(spec *skerryv1.InstanceSpec) error {
	var field string
	switch {
	case len(spec.DropCapabilities) > 0:
		field = "spec.dropCapabilities"
	case len(spec.Ulimits) > 0:
		field = "spec.ulimits"
	case len(spec.ExtraGroups) > 0:
		field = "spec.extraGroups"
	case spec.DockerDefaults:
		field = "spec.dockerDefaults"
	case spec.NoNewPrivileges:
		field = "spec.noNewPrivileges"
	case spec.MaxProcesses > 0:
		field = "spec.maxProcesses"
	default:
		return nil
	}
	return problem.Invalid(field, "set an image that has a system, or leave it out", "does not apply to an instance with the host's system")
}

func parseCapabilities(names []string) (mask uint64, _ error) {
	if len(names) > maxCapabilities {
		return 0, problem.Limit("spec.dropCapabilities", fmt.Sprintf("%d capabilities", maxCapabilities), "name each once")
	}
	for _, name := range names {
		number := linuxcap.Number(name)
		if number < 0 {
			return 0, problem.Invalid("spec.dropCapabilities", "use a name such as NET_RAW", "%.64q is not a capability", name)
		}
		mask |= 1 << number
	}
	return mask, nil
}

func parseUlimits(given []*skerryv1.Ulimit) (all []supervisor.Ulimit, _ error) {
	for _, u := range given {
		resource, known := resources[u.GetName()]
		// RLIM_INFINITY has the bits of -1.
		limit := supervisor.Ulimit{Resource: resource, Soft: uint64(max(u.GetSoft(), -1)), Hard: uint64(max(u.GetHard(), -1))}
		switch {
		case !known:
			return nil, problem.Invalid("spec.ulimits", "use one of: "+strings.Join(slices.Sorted(maps.Keys(resources)), ", "), "%.64q is not a limit that can be set", u.GetName())
		case limit.Soft > limit.Hard:
			return nil, problem.Invalid("spec.ulimits", "lower the soft limit", "the soft limit of %s is above its hard limit", u.Name)
		case slices.ContainsFunc(all, func(other supervisor.Ulimit) bool { return other.Resource == resource }):
			return nil, problem.Invalid("spec.ulimits", "name each limit once", "%s is set twice", u.Name)
		}
		all = append(all, limit)
	}
	return all, nil
}

func checkGroups(names []string) error {
	if len(names) > maxGroups {
		return problem.Limit("spec.extraGroups", fmt.Sprintf("%d groups", maxGroups), "use fewer")
	}
	for _, name := range names {
		if !groupPattern.MatchString(name) {
			return problem.Invalid("spec.extraGroups", "use a name or a number", "%.64q is not a group", name)
		}
	}
	return nil
}
