package nvidia

import (
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/npu"
	"skerry.internal/npu/internal/solib"
)

// systemLibraries are the directories in which distributions install libcuda.so.1.
var systemLibraries = []string{"/usr/lib64", "/usr/lib/*-linux-gnu", "/usr/lib", "/usr/lib64/nvidia"}

// inImage adds the driver's libraries one by one. A system directory among the
// configured libraries is left out, because it would hide the image's own.
func (d *Driver) inImage(needs npu.Needs) *npu.Needs {
	image := solib.Clone(needs)
	image.Mounts = slices.DeleteFunc(image.Mounts, func(m npu.Mount) bool { return solib.System.MatchString(m.Sandbox) })
	if dirs := slices.DeleteFunc(image.Paths["LD_LIBRARY_PATH"], solib.System.MatchString); len(dirs) > 0 {
		image.Paths["LD_LIBRARY_PATH"] = dirs
	} else {
		delete(image.Paths, "LD_LIBRARY_PATH")
	}
	for _, file := range d.driverLibraries() {
		for _, name := range solib.Names(file) {
			solib.Add(image, file, name)
			if plain, ok := strings.CutSuffix(name, ".1"); ok && strings.HasSuffix(plain, ".so") {
				solib.Add(image, file, plain) // many programs load libcuda.so, or link against it
			}
		}
	}
	return image
}

// driverLibraries selects files as NVIDIA's container toolkit does: those beside
// libcuda whose names end in the driver's version.
func (d *Driver) driverLibraries() []string {
	for _, pattern := range slices.Concat(d.cfg.Libraries, systemLibraries) {
		links, _ := filepath.Glob(filepath.Join(pattern, "libcuda.so.1"))
		for _, link := range links {
			cuda, err := filepath.EvalSymlinks(link)
			version, ok := strings.CutPrefix(filepath.Base(cuda), "libcuda.so.")
			if err != nil || !ok || solib.Names(cuda) == nil {
				continue
			}
			if !strings.Contains(version, ".") { // a copy without its version, so go by the names
				return globAll(filepath.Dir(cuda), "libcuda.so.1", "libnvidia-*.so.*")
			}
			return globAll(filepath.Dir(cuda), "*.so."+version, "libnvidia-nvvm70.so.*")
		}
	}
	return nil
}

func globAll(dir string, patterns ...string) (files []string) {
	for _, pattern := range patterns {
		found, _ := filepath.Glob(filepath.Join(dir, pattern))
		files = append(files, found...)
	}
	return files
}
