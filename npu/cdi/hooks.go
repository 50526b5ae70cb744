package cdi

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"skerry.internal/npu"
	"skerry.internal/npu/internal/solib"
	specs "tags.cncf.io/container-device-interface/specs-go"
)

// moot are hooks that devices work without. They enable an image's libraries for a
// newer CUDA than the driver's, open directories below /dev, forbid making device
// nodes, and hide unleased GPUs from EGL and Vulkan.
var moot = []string{"enable-cuda-compat", "chmod", "disable-device-node-modification", "update-application-profile"}

// hook notes what a hook would do. It would run as root, in the middle of making a
// container; nothing does that here.
func (b *builder) hook(h *specs.Hook) {
	name, options := command(h)
	described := fmt.Sprintf("%s (%s)", name, strings.Join(h.Args, " "))
	switch {
	case slices.Contains(b.driver.cfg.IgnoreHooks, name), slices.Contains(moot, name):
	case name == "update-ldcache":
		for _, dir := range options["folder"] {
			b.folders = append(b.folders, path.Clean(dir))
			if !solib.System.MatchString(dir) {
				b.search("LD_LIBRARY_PATH", dir)
			}
		}
	case name == "create-symlinks":
		for _, text := range options["link"] {
			b.link(text, described)
		}
	default:
		b.refuseHook(described)
	}
}

// link reads TARGET::PLACE.
func (b *builder) link(text, hook string) {
	target, place, _ := strings.Cut(text, "::")
	if !path.IsAbs(target) {
		target = path.Join(path.Dir(place), target)
	}
	switch {
	case path.Dir(place) == "/dev/dri/by-path": // only aliases of nodes that the sandbox has
	case !path.IsAbs(place):
		b.refuseHook(hook)
	default:
		b.links = append(b.links, link{target: path.Clean(target), place: path.Clean(place), hook: hook})
	}
}

func (b *builder) refuseHook(hook string) {
	b.refuse(npu.ReasonUnsupported, "the spec has the hook %s, which sandboxes can't run; if the device works without, ignore the hook in the runner's configuration", hook)
}

// command reads arguments such as [nvidia-ctk hook create-symlinks --link A --link=B].
func command(h *specs.Hook) (name string, options map[string][]string) {
	name, options = path.Base(h.Path), map[string][]string{}
	args := h.Args
	if len(args) > 0 {
		args = args[1:]
	}
	if len(args) > 0 && args[0] == "hook" {
		args = args[1:]
	}
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		name, args = args[0], args[1:]
	}
	for i := 0; i < len(args); i++ {
		option, value, inside := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if !inside && i+1 < len(args) {
			i++
			value = args[i]
		}
		options[option] = append(options[option], value)
	}
	return name, options
}
