package ascend

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/npu"
)

// searchPaths are extended, not replaced, by a command's own values.
var searchPaths = []string{"PATH", "LD_LIBRARY_PATH", "PYTHONPATH", "CMAKE_PREFIX_PATH"}

// addToolkit adds the host's CANN. A configured script that failed is an error. If
// no script locates the toolkit, its conventional layout is assumed.
func (d *Driver) addToolkit(needs *npu.Needs) error {
	var site captured
	if last := d.toolkit.Load(); last != nil {
		site = *last
	}
	if site.fault != nil && len(d.cfg.SetEnv) > 0 {
		return site.fault
	}
	needs.Defaults = map[string]string{}
	referred := addVariables(needs, needs.Defaults, site.env)
	if site.env["ASCEND_HOME_PATH"] == "" && site.env["ASCEND_OPP_PATH"] == "" {
		kit := filepath.Clean(d.cfg.Toolkit)
		referred = append(referred, addVariables(needs, needs.Env, conventionalLayout(kit))...)
	}
	for _, path := range mountsFor(referred) {
		if !overlaps(path, d.cfg.DataDir) && !slices.ContainsFunc(needs.Mounts, func(m npu.Mount) bool { return within(path, m.Sandbox) }) {
			needs.Mounts = append(needs.Mounts, npu.Mount{Host: path, Sandbox: path})
		}
	}
	return nil
}

func conventionalLayout(kit string) map[string]string {
	return map[string]string{
		"ASCEND_TOOLKIT_HOME": kit,
		"ASCEND_HOME_PATH":    kit,
		"ASCEND_AICPU_PATH":   kit,
		"ASCEND_OPP_PATH":     kit + "/opp",
		"TOOLCHAIN_HOME":      kit + "/toolkit",
		"LD_LIBRARY_PATH":     kit + "/lib64:" + kit + "/lib64/plugin/opskernel:" + kit + "/lib64/plugin/nnengine",
		"PYTHONPATH":          kit + "/python/site-packages:" + kit + "/opp/built-in/op_impl/ai_core/tbe",
		"PATH":                kit + "/bin:" + kit + "/compiler/ccec_compiler/bin",
	}
}

// addVariables puts search paths in needs and other variables in plain, and returns
// the paths that they name. It drops empty elements, which "dir:$UNSET" leaves and
// which would mean the working directory.
func addVariables(needs *npu.Needs, plain, env map[string]string) (referred []string) {
	for name, value := range env {
		paths := slices.DeleteFunc(filepath.SplitList(value), func(p string) bool { return !filepath.IsAbs(p) })
		referred = append(referred, paths...)
		if !slices.Contains(searchPaths, name) {
			plain[name] = value
			continue
		}
		for _, path := range paths {
			if !slices.Contains(needs.Paths[name], path) {
				needs.Paths[name] = append(needs.Paths[name], path)
			}
		}
	}
	return referred
}

// mountsFor returns what makes the paths resolve in a sandbox, parents first: each
// path, its symlink target, and the parent of a "latest" directory, whose entries
// are relative links into its siblings.
func mountsFor(paths []string) []string {
	all := map[string]bool{}
	for _, path := range paths {
		target, err := filepath.EvalSymlinks(path)
		if err != nil || !mountable(target) {
			continue
		}
		all[filepath.Clean(path)], all[target] = true, true
		if parent, _, ok := strings.Cut(filepath.Clean(path)+"/", "/latest/"); ok && strings.Count(parent, "/") > 1 {
			all[parent] = true
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(path string) bool { return !mountable(path) })
}

// mountable excludes special files, what a sandbox has of its own, and shared
// directories that would expose far more than a toolkit.
func mountable(path string) bool {
	own := []string{"/dev", "/proc", "/sys", "/run", "/etc", "/bin", "/sbin", "/lib", "/lib64", "/workspace", "/opt/env", sandboxHome}
	broad := []string{"/", "/usr", "/opt", "/tmp", "/var", "/home", "/root", "/mnt", "/srv", "/var/lib", "/var/log", "/var/tmp"}
	if slices.Contains(broad, path) || slices.ContainsFunc(own, func(dir string) bool { return within(path, dir) }) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && (info.IsDir() || info.Mode().IsRegular())
}

// overlaps reports whether one of two existing paths contains the other.
func overlaps(a, b string) bool {
	a, errA := filepath.EvalSymlinks(a)
	b, errB := filepath.EvalSymlinks(b)
	return errA == nil && errB == nil && (within(a, b) || within(b, a))
}

func within(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }
