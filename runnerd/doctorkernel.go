package runnerd

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/bindowner"
	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox"
)

// Shortcoming is something that users cannot do on this host.
type Shortcoming struct {
	Cannot string `json:"cannot"`
	// Needs is a version of Linux, or another remedy.
	Needs string `json:"needs"`
}

func (s Shortcoming) String() string {
	return fmt.Sprintf("CANNOT  %s; that needs %s\n", s.Cannot, s.Needs)
}

// kernelFeatures are probed, because vendors add them to older versions.
type kernelFeatures struct{ listeners, openat2, syncErrors, mappedMounts, socketScopes bool }

// probeKernel makes each call with arguments for which it has no effect.
func probeKernel() kernelFeatures {
	const scopesABI = 6
	exists := func(err error) bool { return !errors.Is(err, unix.ENOSYS) }
	_, openErr := unix.Openat2(-1, "", &unix.OpenHow{})
	landlock, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	return kernelFeatures{
		listeners:    bindowner.CanReport(),
		openat2:      exists(openErr),
		syncErrors:   atomicfile.SyncfsReportsErrors(),
		mappedMounts: exists(unix.MountSetattr(-1, "", 0, &unix.MountAttr{})),
		socketScopes: errno == 0 && landlock >= scopesABI,
	}
}

// shortcomings follows the table of older kernels in docs/reference/hosts.md. in is nil if instances were not probed.
func (k kernelFeatures) shortcomings(isRoot bool, report sandbox.Report, in *InstanceDiagnosis) (all []Shortcoming) {
	hasInstances := in == nil || in.Problem == ""
	if in == nil {
		in = &InstanceDiagnosis{}
	}
	oneID, copiesImages := in.RootMode == rootmode.Single, in.Layer == string(layer.Copy)
	mapsOwner := hasInstances && !oneID && (!isRoot || k.mappedMounts)
	add := func(applies bool, cannot, needs string) {
		if applies {
			all = append(all, Shortcoming{cannot, needs})
		}
	}
	add(oneID, "let a program in a container switch users or change owners (the calls succeed and change nothing; use --user)", "a range of subordinate IDs")
	add(mapsOwner && !k.listeners, "give a bind's files to your UID, or write to them after a program has switched to it (use --user)", "Linux 5.0")
	add(!k.openat2, "share large files between a workspace and its fork (they are copied)", "Linux 5.6")
	add(mapsOwner && !isRoot && !k.syncErrors, "notice a disk's write error in the private files of an image's or a volume's other users", "Linux 5.8")
	add(copiesImages && !isRoot, "start an instance without a copy of its image", "Linux 5.11 or fuse-overlayfs, and data_dir on a local file system")
	add(hasInstances && isRoot && !k.mappedMounts, "mount a bind that is writable, or that not all users can read (it is copied, up to 16 GiB)", "Linux 5.12, or the user's own runner")
	add(!report.Has(sandbox.ProcessLimit), "refuse a fork exactly at a sandbox's process limit", "Linux 5.14 or the pids cgroup")
	add(!k.socketScopes, "keep a sandbox on the host's network from the host's abstract Unix sockets", "Linux 6.12 with Landlock")
	return all
}

// withShortcomings adds none for a host without a sandbox, which can do nothing.
func (d Diagnosis) withShortcomings(report sandbox.Report) Diagnosis {
	d.Kernel = hostprobe.Kernel()
	if report.Tier != sandbox.TierNone {
		d.Shortcomings = probeKernel().shortcomings(os.Getuid() == 0, report, d.Instances)
	}
	return d
}
