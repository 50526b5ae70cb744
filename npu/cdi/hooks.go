package cdi

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/npu"
	specs "tags.cncf.io/container-device-interface/specs-go"
)

// moot are hooks that change what sandboxes do not have: an image with libraries
// that are older than the driver, directories below /dev that nobody may enter, the
// right to make device nodes, and unleased GPUs to hide from EGL and Vulkan.
var moot = []string{"enable-cuda-compat", "chmod", "disable-device-node-modification", "update-application-profile"}

// hook sees to it that what the hook is for is so anyhow. It would run as root, in
// the middle of making a container; nothing does that here.
func (b *builder) hook(h *specs.Hook) {
	name, options := command(h)
	switch {
	case slices.Contains(b.driver.cfg.IgnoreHooks, name), slices.Contains(moot, name):
		return
	case name == "update-ldcache":
		for _, dir := range options["folder"] {
			if !searched.MatchString(dir) {
				b.search("LD_LIBRARY_PATH", dir)
			}
		}
		return
	case name == "create-symlinks" && !slices.ContainsFunc(options["link"], missing):
		return
	}
	b.refuse(npu.ReasonUnsupported, "the spec has the hook %s (%s), which sandboxes can't run; if the device works without, ignore the hook in the runner's configuration",
		name, strings.Join(h.Args, " "))
}

// searched are directories in which the system's loader looks by itself.
var searched = regexp.MustCompile(`^(/usr)?/lib(32|64)?(/[a-z0-9_]+-linux-gnu[a-z0-9]*)?/?$`)

// missing says that a link, as TARGET::PLACE, is not what sandboxes see already:
// they see the host's /usr. Links in /dev/dri/by-path are only aliases of nodes that
// the sandbox has.
func missing(link string) bool {
	_, place, ok := strings.Cut(link, "::")
	if path.Dir(place) == "/dev/dri/by-path" {
		return false
	}
	if !ok || path.Clean(place) != place || !strings.HasPrefix(place, "/usr/") {
		return true
	}
	_, err := os.Stat(place)
	return err != nil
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
