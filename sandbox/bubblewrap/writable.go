package bubblewrap

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor"
)

// bubblewrap always sets no_new_privs, with which set-id programs gain nothing. A document with a
// writable image is therefore translated for "runnerd-shim isolate" instead.

var cloneFlags = map[specs.LinuxNamespaceType]uintptr{
	specs.PIDNamespace: unix.CLONE_NEWPID, specs.MountNamespace: unix.CLONE_NEWNS, specs.IPCNamespace: unix.CLONE_NEWIPC,
	specs.UTSNamespace: unix.CLONE_NEWUTS, specs.NetworkNamespace: unix.CLONE_NEWNET, specs.CgroupNamespace: unix.CLONE_NEWCGROUP,
}

var mountFlags = map[string]uintptr{
	"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "strictatime": unix.MS_STRICTATIME,
	"bind": 0, "rbind": 0, "rw": 0, "dev": 0,
}

// The devices and links that the OCI runtime specification requires.
var (
	standardDevices = []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/tty"}
	standardLinks   = map[string]string{"/dev/fd": "/proc/self/fd", "/dev/stdin": "/proc/self/fd/0", "/dev/stdout": "/proc/self/fd/1",
		"/dev/stderr": "/proc/self/fd/2", "/dev/core": "/proc/kcore", "/dev/ptmx": "pts/ptmx"}
)

// isolation is a layout on its way to a command line.
type isolation struct {
	*translation
	layout  supervisor.Layout
	sources []string
	// program is the source of init, which is also the host command.
	program string
}

// isolate returns the host command, up to the program that it starts.
func (t *translation) isolate() ([]string, error) {
	if _, err := t.namespaces(); err != nil {
		return nil, err
	}
	s := isolation{translation: t, layout: supervisor.Layout{Hostname: t.spec.Hostname, Links: standardLinks, Files: t.image.Files,
		Sysctls: t.image.Sysctls, ReadOnly: t.spec.Linux.ReadonlyPaths, Env: t.spec.Process.Env}}
	for _, ns := range t.spec.Linux.Namespaces {
		s.layout.Namespaces |= cloneFlags[ns.Type]
	}
	root := t.spec.Root.Path
	if t.asRoot { // an ordinary user mounts it after the supervisor has opened its descriptors
		root = s.inherit(root)
	}
	s.addBind(root, imageDir, unix.MS_NODEV)
	for _, m := range t.spec.Mounts {
		if err := s.addMount(m); err != nil {
			return nil, err
		}
	}
	s.addScratch()
	s.addMasks()
	data, err := json.Marshal(s.layout)
	layout := t.addFile(supervisor.FileArg{Name: "layout", Data: data})
	return slices.Concat([]string{s.program, "isolate", layout}, s.sources, []string{"--"}), err
}

// inherit passes a host path as a descriptor.
func (s *isolation) inherit(source string) string {
	name := "bind" + strconv.Itoa(len(s.files))
	s.addFile(supervisor.FileArg{Name: name, Path: source})
	return "{path:" + name + "}"
}

func (s *isolation) addBind(source, target string, flags uintptr) {
	s.layout.Mounts = append(s.layout.Mounts, supervisor.LayoutMount{Path: target, Source: len(s.sources), Flags: flags})
	s.sources = append(s.sources, source)
}

func (s *isolation) addMount(m specs.Mount) error {
	if err := checkMount(m); err != nil || s.entryMounts(m) {
		return err
	}
	flags, data := splitOptions(m.Options)
	node, shared := s.image.Nodes[m.Source]
	switch {
	case m.Type != "bind":
		s.layout.Mounts = append(s.layout.Mounts, supervisor.LayoutMount{Path: m.Destination, Type: m.Type, Flags: flags, Data: data})
	case data != "":
		return unsupported("mount option %q at %s", data, m.Destination)
	case m.Destination == s.config.Init:
		s.program = s.inherit(m.Source)
		s.addBind(s.program, m.Destination, flags)
	case shared && flags&unix.MS_NODEV == 0:
		s.addBind(s.inherit(node.Path), m.Destination, flags)
		s.files[len(s.files)-1].Access = &node.Access
	case flags&unix.MS_NODEV == 0 || under(m.Source, s.config.SystemDirs):
		s.named = append(s.named, m.Source)
		s.addBind(m.Source, m.Destination, flags)
	default:
		s.addBind(s.inherit(m.Source), m.Destination, flags)
	}
	if m.Destination == "/dev" {
		for _, device := range standardDevices {
			s.addBind(device, device, unix.MS_NOSUID)
		}
	}
	return nil
}

// addScratch mounts the volumes beside the image, where the first process finds them.
func (s *isolation) addScratch() {
	for i, v := range s.image.Scratch {
		if v.Dir == "" {
			continue
		}
		flags := uintptr(unix.MS_NOSUID | unix.MS_NODEV)
		if v.ReadOnly && (v.Subpath != "" || v.Host != nil) { // the others are filled first
			flags |= unix.MS_RDONLY
		}
		if v.Host != nil && v.Host.Unmapped && slices.Contains(s.config.StageDirs, v.Dir) { // the stage must not cover it
			s.named = append(s.named, v.Dir)
		}
		s.addBind(s.inherit(v.Dir), scratchDir(i), flags)
		s.files[len(s.files)-1].Mapped = v.Host != nil && !v.Host.Unmapped && s.asRoot
	}
}

func scratchDir(i int) string { return "/.skerry-scratch/" + strconv.Itoa(i) }

func splitOptions(options []string) (flags uintptr, data string) {
	var rest []string
	for _, option := range options {
		flag, known := mountFlags[option]
		flags |= flag
		if !known {
			rest = append(rest, option)
		}
	}
	return flags, strings.Join(rest, ",")
}

func (s *isolation) addMasks() {
	const sealed = unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV
	for name, dir := range exposed(s.spec) {
		if dir {
			s.layout.Mounts = append(s.layout.Mounts, supervisor.LayoutMount{Path: name, Type: "tmpfs", Flags: sealed})
		} else {
			s.addBind("/dev/null", name, sealed)
		}
	}
}
