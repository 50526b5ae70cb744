package devices

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/npu"
	"skerry.internal/sandbox"
)

// systemDir is shown by every sandbox at its own place.
const systemDir = "/usr/"

// Give adds to a policy what its command needs to use devices, for which sandboxes
// of the host then have a place.
func Give(host *sandbox.Host, p *sandbox.Policy, needs npu.Needs) error {
	inImage := host.Image(*p) != ""
	if inImage && needs.InImage != nil {
		needs = *needs.InImage
	}
	for _, n := range needs.Nodes {
		p.Devices = append(p.Devices, sandbox.Bind{Source: n.Host, Target: n.Sandbox})
	}
	if needs.OwnedByNamespace {
		for _, id := range needs.Visible {
			p.NamespaceOwned = append(p.NamespaceOwned, string(id))
		}
	}
	env := map[string]string{}
	maps.Copy(env, needs.Defaults)
	maps.Copy(env, p.Env)
	maps.Copy(env, needs.Env) // which devices there are is not the agent's to say
	p.Env, p.Paths, p.DeviceGroups, p.PCIDevices = env, needs.Paths, needs.Groups, needs.PCIDevices
	if inImage { // it shows nothing of the host, and the backend creates its mount points
		for _, m := range needs.Mounts {
			p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: m.Host, Target: m.Sandbox})
		}
		return nil
	}
	shown := binds(needs.Mounts)
	p.ReadOnly = append(p.ReadOnly, shown...)
	return host.MakePlaces(shown)
}

// binds are the mounts that sandboxes lack: they see what lies in the system's
// directory, unless it is a link that leads out of there.
func binds(mounts []npu.Mount) []sandbox.Bind {
	var out []sandbox.Bind
	for _, m := range mounts {
		if m.Host == m.Sandbox && strings.HasPrefix(m.Host, systemDir) {
			if m.Sandbox = ledOut(m.Host); m.Sandbox == "" {
				continue
			}
		}
		if b := (sandbox.Bind{Source: m.Host, Target: m.Sandbox}); !slices.Contains(out, b) {
			out = append(out, b)
		}
	}
	return out
}

// ledOut is where a path of the system's directory leads by links, if that is
// outside of it: a large driver may lie on another disk. Else it is "".
func ledOut(path string) string {
	for range 40 { // as many links as the kernel follows
		dir, err := filepath.EvalSymlinks(filepath.Dir(path))
		if err != nil {
			return ""
		}
		path = filepath.Join(dir, filepath.Base(path))
		if !strings.HasPrefix(path, systemDir) {
			return path
		}
		next, err := os.Readlink(path)
		if err != nil {
			return "" // it lies here
		}
		if !filepath.IsAbs(next) {
			next = filepath.Join(dir, next)
		}
		path = next
	}
	return ""
}
