package sandbox

import (
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"skerry.internal/sandbox/containerd"
	"skerry.internal/sandbox/supervisor"
)

// DataDir holds a sandbox's volumes. To use them, list it in Config.MountPoints.
const DataDir = "/data"

// Volume is a host directory that is mounted at DataDir/Name.
type Volume struct {
	Name string
	// Source must not be a symbolic link.
	Source   string
	Writable bool
}

func (p Policy) validateAttachments() error {
	for _, v := range p.Volumes {
		if strings.Contains(v.Name, "/") || path.Dir(path.Join(DataDir, v.Name)) != DataDir || !path.IsAbs(v.Source) {
			return &PolicyError{"Volumes", fmt.Sprintf("%q needs a plain name and an absolute source", v.Name), nil}
		}
		if err := p.checkUncovered("Volumes", path.Join(DataDir, v.Name)); err != nil {
			return err
		}
	}
	if slices.Contains(p.Groups, 0) {
		return &PolicyError{"Groups", "contains group 0", ErrRootInSandbox}
	}
	if p.Home == "" {
		return nil
	}
	return p.checkUncovered("Home", HomeDir)
}

// checkUncovered refuses a mount that would hide dir, or whose mount point an
// agent could replace with a link.
func (p Policy) checkUncovered(field, dir string) error {
	for _, b := range p.ReadOnly {
		if strings.HasPrefix(b.Target+"/", dir+"/") || strings.HasPrefix(dir, b.Target+"/") {
			return &PolicyError{field, fmt.Sprintf("%s overlaps the read-only mount %s", dir, b.Target), nil}
		}
	}
	return nil
}

// scratchMounts are the places that a read-only root needs for writing. Secrets stay out of a writable one.
func (p Policy) scratchMounts() []specs.Mount {
	switch {
	case p.writableRoot() && len(p.Secrets) > 0:
		return []specs.Mount{tmpfs(SecretDir, runBytes, "700")}
	case p.writableRoot():
		return nil
	case p.Tmp != "" && p.SudoUser != "" && p.SudoUser != UserName: // the shared root has no such mount point
		homes := path.Dir(HomeDir)
		return []specs.Mount{writable(p.Tmp, "/tmp"), tmpfs("/run", runBytes, "755"), tmpfs(homes, 64<<10, "555"), p.homeMount(), writable(p.Home, path.Join(homes, p.SudoUser))}
	case p.Tmp != "":
		return []specs.Mount{writable(p.Tmp, "/tmp"), tmpfs("/run", runBytes, "755"), p.homeMount()}
	}
	return []specs.Mount{tmpfs("/tmp", p.TmpBytes, "1777"), tmpfs("/run", runBytes, "755"), p.homeMount()}
}

func (p Policy) homeMount() specs.Mount {
	if p.Home != "" {
		return writable(p.Home, HomeDir)
	}
	return tmpfs(HomeDir, p.HomeBytes, "700")
}

// volumeMounts keeps the mount points in a tmpfs, so that a sandbox sees no other
// volume's name. Its mode makes a write to a mistyped name fail.
func (p Policy) volumeMounts() []specs.Mount {
	if len(p.Volumes) == 0 {
		return nil
	}
	mounts := []specs.Mount{tmpfs(DataDir, 64<<10, "555")}
	for _, v := range p.Volumes {
		bind := readOnly
		if v.Writable {
			bind = writable
		}
		mounts = append(mounts, bind(v.Source, path.Join(DataDir, v.Name)))
	}
	return mounts
}

// joinDocument replaces the document's network namespace with that of the
// execution in dir. bubblewrap inherits it from the supervisor.
func (h *Host) joinDocument(doc *specs.Spec, dir string) (err error) {
	if h.config.Backend == Containerd {
		doc.Annotations[containerd.NetworkAnnotation], err = supervisor.NetworkPath(dir)
		return err
	}
	doc.Linux.Namespaces = slices.DeleteFunc(doc.Linux.Namespaces, func(ns specs.LinuxNamespace) bool { return ns.Type == specs.NetworkNamespace })
	return nil
}

func (h *Host) joinSpec(spec *supervisor.Spec, dir string) {
	spec.Join = dir
	if h.config.Backend == Bubblewrap {
		spec.Argv = slices.Insert(spec.Argv, slices.Index(spec.Argv, "init")+1, supervisor.JoinedFlag)
		spec.Nsenter, _ = exec.LookPath("nsenter") // the supervisor reports its absence if it matters
	}
}
