package containerd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/document"
	"skerry.internal/sandbox/supervisor"
)

// ErrUnsupported says that the document asks for something that this backend
// can't give.
var ErrUnsupported = errors.New("containerd can't express")

// groupDir holds runc's control groups in each hierarchy.
const groupDir = "/skerry-containerd"

// Annotations that a document for this backend may have.
const (
	// ImageAnnotation names an image to use instead of Config.Image.
	ImageAnnotation = "skerry/image"
	// GroupsAnnotation lists the supplementary host gids, separated by spaces.
	GroupsAnnotation = "skerry/device-groups"
	// NetworkAnnotation is the path of another sandbox's network namespace to share, or HostNetwork.
	NetworkAnnotation = "skerry/network"
)

// HostNetwork in NetworkAnnotation allows a document without a network namespace. The container
// then has the daemon's, which may differ from containerd's.
const HostNetwork = "host"

func (b *Backend) imageOf(doc *specs.Spec) string {
	return cmp.Or(doc.Annotations[ImageAnnotation], b.config.Image)
}

// check refuses what an older runc would ignore.
func check(doc *specs.Spec) error {
	rest := *doc
	rest.Annotations = maps.Clone(doc.Annotations)
	delete(rest.Annotations, ImageAnnotation)
	delete(rest.Annotations, GroupsAnnotation)
	delete(rest.Annotations, NetworkAnnotation)
	if len(rest.Annotations) == 0 {
		rest.Annotations = nil
	}
	if err := document.Check(&rest); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	var have []specs.LinuxNamespaceType
	if doc.Annotations[NetworkAnnotation] == HostNetwork {
		have = append(have, specs.NetworkNamespace)
	}
	for _, ns := range doc.Linux.Namespaces {
		if ns.Path != "" {
			return fmt.Errorf("%w the %s namespace %s", ErrUnsupported, ns.Type, ns.Path)
		}
		have = append(have, ns.Type)
	}
	for _, needed := range []specs.LinuxNamespaceType{specs.UserNamespace, specs.PIDNamespace, specs.MountNamespace, specs.NetworkNamespace, specs.IPCNamespace, specs.UTSNamespace} {
		if !slices.Contains(have, needed) {
			return fmt.Errorf("%w a sandbox that shares the host's %s namespace", ErrUnsupported, needed)
		}
	}
	if doc.Linux.UIDMappings[0].HostID == 0 || doc.Linux.GIDMappings[0].HostID == 0 {
		return fmt.Errorf("%w the host's uid or gid 0 in a sandbox", ErrUnsupported)
	}
	return nil
}

// adapt gives the document as runc runs it. It differs in this, and in nothing
// else:
//
//   - The process is init, which connects to the supervisor; the command's
//     directory, environment and resource limits are given to it there. Its own
//     directory is the root, which no agent chose.
//   - The kernel takes the sandbox first when the host's memory runs out, as
//     bubblewrap's.
//   - The container's root, whom runc makes the mounts as, is an unprivileged
//     user of the host that no agent has. No process of the container is it, and
//     there are no capabilities to become it.
//   - Private file systems belong to the command's user, and /dev is read-only.
//   - No limits: runc makes an empty control group, and the supervisor puts the
//     command into groups of ours. With runc's, init would share the command's
//     limits and be killed by its bombs, the figures would be gone with the
//     container before anybody read them, and on version 1 there'd be one path
//     for controllers whose usable roots differ.
//   - The limit of locked memory is the daemon's, as with bubblewrap, and not containerd's.
//   - With an image, the host's system directories are not shown.
//   - The device cgroup allows the mounted devices, and the process is in their groups.
//   - The network namespace is that of NetworkAnnotation, if set.
func (b *Backend) adapt(id, dir string, doc *specs.Spec) (*specs.Spec, error) {
	if err := check(doc); err != nil {
		return nil, err
	}
	out, process, linux := *doc, *doc.Process, *doc.Linux
	out.Process, out.Linux = &process, &linux
	out.Root = &specs.Root{Path: "rootfs", Readonly: true}
	socket := filepath.Join(b.config.ControlDir, supervisor.ControlSocket)
	process.Args = append([]string{b.config.Init, "init", "--connect", socket, "--"}, doc.Process.Args...)
	process.Cwd, process.Env = "/", nil
	process.Rlimits = lockedMemory()
	first := 1000
	process.OOMScoreAdj = &first
	out.Mounts = b.mounts(dir, doc)
	root := specs.LinuxIDMapping{ContainerID: 0, Size: 1}
	root.HostID = b.config.RootUID
	linux.UIDMappings = append([]specs.LinuxIDMapping{root}, doc.Linux.UIDMappings...)
	root.HostID = b.config.RootGID
	linux.GIDMappings = append([]specs.LinuxIDMapping{root}, doc.Linux.GIDMappings...)
	for _, m := range doc.Linux.UIDMappings {
		if m.HostID == b.config.RootUID {
			return nil, fmt.Errorf("%w the agent's uid %d as the container's root too", ErrUnsupported, m.HostID)
		}
	}
	linux.Namespaces = joinedNamespaces(doc)
	linux.CgroupsPath = filepath.Join(groupDir, id)
	devices, err := deviceRules(doc)
	if err != nil {
		return nil, err
	}
	linux.Resources = &specs.LinuxResources{Devices: devices}
	linux.Seccomp = forLibseccomp(doc.Linux.Seccomp)
	return &out, joinDeviceGroups(&out)
}

func joinedNamespaces(doc *specs.Spec) []specs.LinuxNamespace {
	all := slices.Clone(doc.Linux.Namespaces)
	if doc.Annotations[NetworkAnnotation] == HostNetwork {
		return append(all, specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: fmt.Sprintf("/proc/%d/ns/net", os.Getpid())})
	}
	for i := range all {
		if all[i].Type == specs.NetworkNamespace {
			all[i].Path = doc.Annotations[NetworkAnnotation]
		}
	}
	return all
}

func (b *Backend) mounts(dir string, doc *specs.Spec) []specs.Mount {
	user := doc.Process.User
	owner := []string{fmt.Sprintf("uid=%d", user.UID), fmt.Sprintf("gid=%d", user.GID)}
	var out []specs.Mount
	for _, m := range doc.Mounts {
		switch {
		case b.imageOf(doc) != "" && b.isSystem(m):
			continue
		case isDevice(m):
			// Any flag makes runc remount, which fails if the host's /dev is noexec.
			m.Options = []string{"bind"}
		case m.Type == "tmpfs" && m.Destination == "/dev":
			m.Options = append(slices.Clone(m.Options), "ro")
		case m.Type == "tmpfs" && !slices.Contains(m.Options, "mode=555"): // runc may reset the mode to 755
			m.Options = append(slices.Clone(m.Options), owner...)
		}
		out = append(out, m)
	}
	return append(out, specs.Mount{Destination: b.config.ControlDir, Type: "bind", Source: filepath.Join(dir, supervisor.ControlDir),
		Options: []string{"rbind", "ro", "nosuid", "nodev", "noexec"}})
}

// isSystem: a directory of the host's own system, not one that a policy shows
// beside it, which may well lie below /usr.
func (b *Backend) isSystem(m specs.Mount) bool {
	return m.Type == "bind" && m.Source == m.Destination && slices.Contains(b.config.System, m.Destination)
}

// forLibseccomp gives what of the profile libseccomp takes: it knows no order of
// rules, so that an exception and the rule behind it both go. This is the second
// wall: init loads the complete profile, compiled, before the command starts.
func forLibseccomp(profile *specs.LinuxSeccomp) *specs.LinuxSeccomp {
	if profile == nil {
		return nil
	}
	out := *profile
	excepted := map[string]bool{}
	for _, rule := range profile.Syscalls {
		if rule.Action == profile.DefaultAction {
			for _, name := range rule.Names {
				excepted[name] = true
			}
		}
	}
	out.Syscalls = nil
	for _, rule := range profile.Syscalls {
		rule.Names = slices.DeleteFunc(slices.Clone(rule.Names), func(n string) bool { return excepted[n] })
		if len(rule.Names) > 0 {
			out.Syscalls = append(out.Syscalls, rule)
		}
	}
	return &out
}

func lockedMemory() []specs.POSIXRlimit {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit) != nil {
		return nil
	}
	return []specs.POSIXRlimit{{Type: "RLIMIT_MEMLOCK", Hard: limit.Max, Soft: limit.Cur}}
}
