// Package vendors reads the ways in which a container asks for Ascend or NVIDIA chips: --gpus, CDI names,
// device paths, and the variables of the vendors' runtimes. The runner chooses the chips, so ids only count.
package vendors

import (
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

type pattern interface{ MatchString(string) bool }

type vendor struct {
	// kind is also the name of its Docker runtime, which gives a container the chips in variable.
	kind, variable string
	// node, followed by a number, is a chip. shared matches the nodes that all chips use.
	node   string
	shared pattern
	// name matches the ids in variable that are not numbers.
	name pattern
	// files matches the driver's files, configuration and logs.
	files pattern
}

const ascend = "ascend"

var known = []vendor{{
	kind: ascend, variable: "ASCEND_VISIBLE_DEVICES", node: "/dev/davinci",
	shared: lazyre.New(`^/dev/(davinci_manager(_docker)?|devmm_svm|hisi_hdc|dvpp_cmdlist|svm0|(uburma|ummu)(/.+)?)$`),
	name:   lazyre.New(`^Ascend\w+-\d+$`),
	files: lazyre.New(`^(/usr/local/(Ascend/(driver|firmware|add-ons|version\.info)|dcmi)|/usr(/local)?/s?bin/(npu-smi|hccn_tool)|` +
		`/etc/(ascend_install\.info|hccn\.conf|hdcBasic\.cfg|hccl_rootinfo\.json|vnpu\.cfg)|/var/(queue_schedule|log/npu)|/usr/slog)(/|$)`),
}, {
	kind: "nvidia", variable: "NVIDIA_VISIBLE_DEVICES", node: "/dev/nvidia",
	shared: lazyre.New(`^/dev/nvidia(ctl|-uvm|-uvm-tools|-modeset|-caps(/.+)?)$`),
	name:   lazyre.New(`^(GPU-[0-9a-fA-F-]+|nvidia\.com/gpu=[\w-]+)$`),
	files:  lazyre.New(`^(/usr(/local)?/bin/nvidia-smi|(/usr)?/lib(64|/\w+-linux-gnu)?/lib(cuda|nvidia-[\w-]+)\.so[.\d]*)$`),
}}

// IsRuntime reports whether a value of --runtime is a vendor's.
func IsRuntime(name string) bool {
	return slices.ContainsFunc(known, func(v vendor) bool { return v.kind == name })
}

// IsDriverFile reports whether a path belongs to a host's driver. kind is that of the container's Request.
func IsDriverFile(name, kind string) bool {
	name = path.Clean(name)
	if kind == ascend && name == "/usr/local/sbin" { // scripts bind it for npu-smi
		return true
	}
	return slices.ContainsFunc(known, func(v vendor) bool { return v.files.MatchString(name) })
}

// IsInstallation reports whether a path is a vendor's software, which an empty directory cannot replace.
func IsInstallation(name string) bool {
	return strings.HasPrefix(path.Clean(name)+"/", "/usr/local/Ascend/")
}
