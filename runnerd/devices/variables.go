package devices

import (
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/linux/lease"
	"skerry.internal/npu"
)

// SelectsAmong reports whether the value of a variable such as CUDA_VISIBLE_DEVICES names only
// leased devices. Any other value counts the chips of some host, and would hide them.
func SelectsAmong(value, leased string) bool {
	valid := append(strings.Split(leased, ","), "", "-1") // those select none
	return !slices.ContainsFunc(strings.Split(value, ","), func(index string) bool { return !slices.Contains(valid, index) })
}

// KeepsOwn reports whether a command's own value of a variable such as CUDA_VISIBLE_DEVICES replaces the lease's.
func KeepsOwn(name, value, leased string) bool {
	return npu.SelectsDevices(name) && name != npu.AscendDevices && SelectsAmong(value, leased)
}

// MayHide reports whether a command's own variables could hide its sandbox's devices or their files.
func MayHide(own map[string]string) bool {
	for name := range own {
		if npu.SelectsDevices(name) || strings.HasSuffix(name, "PATH") {
			return true
		}
	}
	return false
}

// Correct returns the variables of a command that starts in a running sandbox with these needs.
// They replace the sandbox's, so they get the same corrections.
func Correct(own map[string]string, needs npu.Needs) map[string]string {
	env := maps.Clone(own)
	for name, value := range own {
		if leased, set := needs.Env[name]; set && npu.SelectsDevices(name) && !KeepsOwn(name, value, leased) {
			env[name] = leased
		}
		if dirs := needs.Paths[name]; len(dirs) > 0 {
			env[name] = lease.ExtendPath(name, value, dirs)
		}
	}
	return env
}
