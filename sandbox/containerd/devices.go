package containerd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// firstDeviceGroup is the container's gid for the first device group. Host gids
// cannot keep their numbers: the Ascend driver's is usually 1000, the agent's own.
const firstDeviceGroup = 60000

func isDevice(m specs.Mount) bool { return m.Type == "bind" && slices.Contains(m.Options, "dev") }

// deviceRules denies every device except those that the document mounts.
func deviceRules(doc *specs.Spec) ([]specs.LinuxDeviceCgroup, error) {
	rules := []specs.LinuxDeviceCgroup{{Allow: false, Access: "rwm"}}
	for _, m := range doc.Mounts {
		if !isDevice(m) {
			continue
		}
		var st unix.Stat_t
		if err := unix.Stat(m.Source, &st); err != nil {
			return nil, fmt.Errorf("device %s: %w", m.Destination, err)
		}
		if st.Mode&unix.S_IFMT != unix.S_IFCHR {
			return nil, fmt.Errorf("%w %s, which is not a character device", ErrUnsupported, m.Destination)
		}
		major, minor := int64(unix.Major(st.Rdev)), int64(unix.Minor(st.Rdev))
		rules = append(rules, specs.LinuxDeviceCgroup{Allow: true, Type: "c", Major: &major, Minor: &minor, Access: "rwm"})
	}
	return rules, nil
}

// joinDeviceGroups maps the groups of GroupsAnnotation and adds the process to them.
func joinDeviceGroups(doc *specs.Spec) error {
	for i, field := range strings.Fields(doc.Annotations[GroupsAnnotation]) {
		gid, err := strconv.ParseUint(field, 10, 32)
		if err != nil || gid == 0 {
			return fmt.Errorf("%w the device group %q", ErrUnsupported, field)
		}
		if slices.ContainsFunc(doc.Linux.GIDMappings, func(m specs.LinuxIDMapping) bool { return m.HostID == uint32(gid) }) {
			continue // the kernel maps a host gid only once
		}
		inside := uint32(firstDeviceGroup + i)
		doc.Linux.GIDMappings = append(doc.Linux.GIDMappings, specs.LinuxIDMapping{ContainerID: inside, HostID: uint32(gid), Size: 1})
		doc.Process.User.AdditionalGids = append(doc.Process.User.AdditionalGids, inside)
	}
	return nil
}
