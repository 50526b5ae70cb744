package bubblewrap

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"skerry.internal/sandbox/supervisor"
)

// imageDir is where bubblewrap mounts an image, beside the other mounts and not below them.
const imageDir = "/.skerry-image"

// Image says that a document's root is an untrusted image. bubblewrap looks up no path in it:
// a first process with all capabilities moves the mounts there, drops them and becomes init.
type Image struct {
	// Entry has the files to adjust and the capabilities to keep.
	Entry supervisor.Entry
	// Root, if set, makes the image writable and the sandbox's user root.
	Root *supervisor.Root
	// Files and Sysctls are those of supervisor.Layout. They need Root.
	Files   []supervisor.LayoutFile
	Sysctls map[string]string
	// Scratch has host directories, and needs Root too.
	Scratch []supervisor.Scratch
	// Nest sets that field of the Entry from the document. It needs Root.
	Nest bool
	// Nodes has the devices that more users may open, by their mounts' sources. It needs Root and a root daemon.
	Nodes map[string]Node
}

// Node is a device node of the host. Its path has no symbolic links.
type Node struct {
	Path   string
	Access supervisor.NodeAccess
}

// ImageCommand is Command for a document whose root is an image.
func (b *Backend) ImageCommand(spec *specs.Spec, daemonUID int, image Image) (supervisor.Spec, error) {
	return b.command(&translation{config: b.config, spec: spec, image: &image, asRoot: daemonUID == 0}, daemonUID)
}

// entry returns the arguments that precede init's.
func (t *translation) entry(filter []byte) ([]string, error) {
	e := t.image.Entry
	e.Image, e.Filter, e.Mounts = imageDir, filter, []supervisor.EntryMount{{Path: path.Dir(t.config.Init)}}
	for _, m := range t.spec.Mounts {
		carried := false // by a bind above it
		for _, earlier := range e.Mounts {
			if under(m.Destination, []string{earlier.Path}) {
				carried = earlier.Tmpfs == ""
			}
		}
		if t.entryMounts(m) {
			options := slices.DeleteFunc(slices.Clone(m.Options), func(o string) bool { return !strings.Contains(o, "=") })
			e.Mounts = append(e.Mounts, supervisor.EntryMount{Path: m.Destination, Tmpfs: strings.Join(options, ",")})
		} else if !carried {
			e.Mounts = append(e.Mounts, supervisor.EntryMount{Path: m.Destination})
		}
	}
	for i, v := range t.image.Scratch {
		if v.Dir != "" {
			v.Dir = scratchDir(i)
		}
		e.Scratch = append(e.Scratch, v)
	}
	if t.image.Nest {
		e.Nest = t.nest()
	}
	data, err := json.Marshal(e)
	return []string{"enter", t.addFile(supervisor.FileArg{Name: "entry", Data: data})}, err
}

func (t *translation) nest() *supervisor.Nest {
	n := &supervisor.Nest{ReadOnly: t.spec.Linux.ReadonlyPaths}
	for _, m := range t.spec.Mounts {
		if strings.HasPrefix(m.Destination, "/proc/") {
			n.Covered = append(n.Covered, m.Destination)
		}
	}
	for name := range exposed(t.spec) {
		n.Covered = append(n.Covered, name)
	}
	return n
}

// ownsUsers reports whether the supervisor makes the user namespace.
func (t *translation) ownsUsers() bool { return t.image != nil && t.image.Root != nil }

// entryMounts reports whether the first process mounts m itself. It can set a tmpfs's size, which
// bubblewrap 0.4 cannot.
func (t *translation) entryMounts(m specs.Mount) bool {
	return t.image != nil && m.Type == "tmpfs" && m.Destination != "/dev"
}

func (t *translation) root() []string {
	return t.bind(true, t.spec.Root.Path, choose(t.image == nil, "/", imageDir))
}
