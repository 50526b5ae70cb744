package cdi

import (
	"cmp"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"tags.cncf.io/container-device-interface/pkg/cdi"
	specs "tags.cncf.io/container-device-interface/specs-go"

	"skerry.internal/npu"
)

// lists are variables that hold paths.
var lists = []string{"PATH", "LD_LIBRARY_PATH", "PYTHONPATH"}

// needs are what these devices' specs ask for, or why a sandbox can't have it.
func (d *Driver) needs(devices ...*cdi.Device) (npu.Needs, *npu.Fault) {
	b := builder{driver: d, needs: npu.Needs{Env: map[string]string{}, Paths: map[string][]string{}}}
	var done []*cdi.Spec
	for _, dev := range devices {
		if spec := dev.GetSpec(); !slices.Contains(done, spec) {
			done = append(done, spec)
			b.edits(&spec.ContainerEdits)
		}
		b.edits(&dev.ContainerEdits)
		if bus := d.bus(dev); bus != "" && !slices.Contains(b.needs.PCIDevices, bus) {
			b.needs.PCIDevices = append(b.needs.PCIDevices, bus)
		}
	}
	b.selectAll()
	b.listAscendChips()
	b.addLibraries()
	return b.needs, b.fault
}

// builder gathers edits until one can't be had.
type builder struct {
	driver *Driver
	needs  npu.Needs
	fault  *npu.Fault
	// links and folders are the arguments of create-symlinks and update-ldcache.
	links   []link
	folders []string
}

func (b *builder) refuse(r npu.Reason, format string, args ...any) {
	if b.fault == nil {
		b.fault = npu.Faultf(r, format, args...)
	}
}

func (b *builder) edits(e *specs.ContainerEdits) {
	for _, n := range e.DeviceNodes {
		b.node(n)
	}
	for _, m := range e.Mounts {
		b.mount(m)
	}
	for _, v := range e.Env {
		b.variable(v)
	}
	for _, h := range e.Hooks {
		b.hook(h)
	}
	for _, gid := range e.AdditionalGIDs {
		b.group(int(gid))
	}
	if len(e.NetDevices) > 0 {
		b.refuse(npu.ReasonUnsupported, "the spec asks for the network interface %s, which sandboxes don't get", e.NetDevices[0].HostInterfaceName)
	}
	if e.IntelRdt != nil {
		b.refuse(npu.ReasonUnsupported, "the spec asks for a class of Intel RDT, which sandboxes don't get")
	}
}

func (b *builder) node(n *specs.DeviceNode) {
	node := npu.Node{Host: cmp.Or(n.HostPath, n.Path), Sandbox: n.Path}
	if !strings.HasPrefix(node.Sandbox, "/dev/") || path.Clean(node.Sandbox) != node.Sandbox {
		b.refuse(npu.ReasonUnsupported, "the spec wants a device at %s, which is not below /dev", node.Sandbox)
		return
	}
	var st unix.Stat_t
	if err := unix.Stat(node.Host, &st); err != nil {
		b.refuse(npu.ReasonNoNode, "%v", &os.PathError{Op: "stat", Path: node.Host, Err: err})
		return
	}
	if st.Mode&unix.S_IFMT != unix.S_IFCHR {
		b.refuse(npu.ReasonNoNode, "%s is not a character device", node.Host)
		return
	}
	for _, other := range b.needs.Nodes {
		if other == node {
			return
		}
		if other.Sandbox == node.Sandbox {
			b.refuse(npu.ReasonUnsupported, "%s and %s would both be at %s", other.Host, node.Host, node.Sandbox)
			return
		}
	}
	b.needs.Nodes = append(b.needs.Nodes, node)
	if st.Mode&0o006 != 0o006 && st.Mode&0o060 != 0 {
		if st.Gid == 0 {
			b.refuse(npu.ReasonNotPermitted, "%s can be opened only by root's group; give it a group of its own", node.Host)
			return
		}
		b.group(int(st.Gid))
	}
}

// group adds one, but for root's, which sandboxes never have and specs mean as none.
func (b *builder) group(gid int) {
	if gid != 0 && !slices.Contains(b.needs.Groups, gid) {
		b.needs.Groups = append(b.needs.Groups, gid)
	}
}

// mount takes all as read-only, as sandboxes see all of the host.
func (b *builder) mount(m *specs.Mount) {
	mount := npu.Mount{Host: m.HostPath, Sandbox: path.Clean(m.ContainerPath)}
	switch {
	case m.Type != "" && m.Type != "bind" && m.Type != "none":
		b.refuse(npu.ReasonUnsupported, "the spec asks for a mount of type %s at %s", m.Type, m.ContainerPath)
	case slices.Contains(m.Options, "rw"):
		b.refuse(npu.ReasonUnsupported, "the spec asks to write to the host's %s", m.HostPath)
	case !path.IsAbs(mount.Sandbox), mount.Sandbox == "/", mount.Sandbox == "/dev", strings.HasPrefix(mount.Sandbox, "/dev/"):
		b.refuse(npu.ReasonUnsupported, "the spec asks for a mount at %s", m.ContainerPath)
	case slices.Contains(b.needs.Mounts, mount):
	case slices.ContainsFunc(b.needs.Mounts, func(o npu.Mount) bool { return o.Sandbox == mount.Sandbox }):
		b.refuse(npu.ReasonUnsupported, "the spec asks for two mounts at %s", mount.Sandbox)
	default:
		if _, err := os.Stat(mount.Host); err != nil {
			b.refuse(npu.ReasonNotReady, "%v; generate the vendor's spec again if the driver has changed", err)
			return
		}
		b.needs.Mounts = append(b.needs.Mounts, mount)
	}
}

func (b *builder) variable(text string) {
	name, value, _ := strings.Cut(text, "=")
	if !slices.Contains(lists, name) {
		b.needs.Env[name] = value
		return
	}
	for dir := range strings.SplitSeq(value, ":") {
		b.search(name, dir)
	}
}

// search adds a directory to a list of them.
func (b *builder) search(name, dir string) {
	if path.IsAbs(dir) && !slices.Contains(b.needs.Paths[name], dir) {
		b.needs.Paths[name] = append(b.needs.Paths[name], dir)
	}
}
