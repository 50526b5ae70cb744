package sandbox

import (
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox/bubblewrap"
	"skerry.internal/sandbox/seccomp"
	"skerry.internal/sandbox/supervisor"
)

// Root is an unpacked image that replaces the host's system. It needs bubblewrap.
type Root struct {
	// Layer, if set, makes it writable, with a root user. With Policy.Join and without Policy.Serve, it is that sandbox's.
	Layer *layer.Root
	// Scratch volumes need a Layer. An empty one gets the image's files when the layer is first used.
	Scratch []supervisor.Scratch
	// BindUser is needed for the Scratch mounts that have a Host, unless all are Unmapped.
	BindUser *BindUser
	// ReadOnly keeps the sandbox's commands from changing the Layer.
	ReadOnly bool
	// Dir is the image otherwise. It is read-only, so it needs the MountPoints already.
	Dir string
	// OnDemand, if set, serves the image at Dir.
	OnDemand *ondemand.Spec
	// Emulator, if set, is registered for this sandbox alone.
	Emulator *binfmt.Handler
	// Env has the image's variables, as NAME=VALUE.
	Env []string
}

// rootCapabilities are Docker's. They apply only to the sandbox's own files, processes and ports.
const rootCapabilities = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER | 1<<unix.CAP_FSETID |
	1<<unix.CAP_KILL | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETUID | 1<<unix.CAP_SETPCAP | 1<<unix.CAP_SETFCAP |
	1<<unix.CAP_NET_BIND_SERVICE | 1<<unix.CAP_SYS_CHROOT | 1<<unix.CAP_NET_RAW | 1<<unix.CAP_MKNOD | 1<<unix.CAP_AUDIT_WRITE

const rootPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// rootUserFiles replace a read-only image's, which does not know the sandbox's user and host name.
func (p Policy) rootUserFiles() []string {
	files := []string{"/etc/passwd", "/etc/group", "/etc/hosts"}
	if p.Link.Routed {
		files = append(files, "/etc/resolv.conf")
	}
	return files
}

func (p Policy) writableRoot() bool { return p.Root != nil && p.Root.Layer != nil }

// hasVolumes includes parts of the host's volumes, and the binds that need its groups as those do.
func (p Policy) hasVolumes() bool {
	return len(p.Volumes) > 0 || p.bindsNeedGroups() || p.Root != nil && slices.ContainsFunc(p.Root.Scratch, func(s supervisor.Scratch) bool { return s.Subpath != "" && !s.Image })
}

// hasReadOnlyScratch reports whether a writable volume may be mounted inside a read-only one, which
// Spec.SealMounts would undo. The host command of a writable root has sealed the host's mounts already.
func (p Policy) hasReadOnlyScratch() bool {
	return p.writableRoot() && (p.Root.ReadOnly || len(p.Root.Scratch) > 1 && slices.ContainsFunc(p.Root.Scratch, func(s supervisor.Scratch) bool { return s.ReadOnly }))
}

// sharesHostFiles reports whether the sandbox gets something that only the agent's host user may open.
func (p Policy) sharesHostFiles() bool {
	return p.Workspace != "" || p.EnvPrefix != "" || p.hasVolumes() || len(p.Devices) > 0
}

// needsHostGroups reports whether a user of the sandbox may need them for its mounts or devices.
func (p Policy) needsHostGroups() bool {
	return p.sharesOwnedFiles() || p.hasVolumes() || len(p.DeviceGroups) > 0
}

// rootSpec is Policy.Spec with the image as the root.
func (p Policy) rootSpec() (*specs.Spec, error) {
	env := p.Root.Env
	if p.writableRoot() {
		env = append([]string{"PATH=" + rootPath, "HOSTNAME=" + p.withDefaults().Hostname}, env...)
	}
	if p.writableRoot() && p.Workspace != "" && os.Getuid() == 0 { // the workspace is not root's, which git would refuse
		env = append([]string{"GIT_CONFIG_PARAMETERS='safe.directory=*'"}, env...)
	}
	p.Env, p.System = p.envWithImage(env), nil
	if !p.writableRoot() {
		for _, name := range p.rootUserFiles() {
			if !slices.ContainsFunc(p.ReadOnly, func(b Bind) bool { return b.Target == name }) {
				p.ReadOnly = append(p.ReadOnly, Bind{Source: p.Rootfs + name, Target: name})
			}
		}
	}
	doc, err := p.Spec()
	if err != nil {
		return nil, err
	}
	// The mount at /sys is the copy that other sandboxes have in their root.
	doc.Linux.MaskedPaths = slices.DeleteFunc(doc.Linux.MaskedPaths, func(name string) bool { return strings.HasPrefix(name, sysDir) })
	doc.Root.Path, doc.Linux.Seccomp = p.Root.Dir, seccomp.With32Bit(doc.Linux.Seccomp)
	if p.writableRoot() {
		p.addRootUser(doc)
	}
	return doc, nil
}

// addRootUser adapts a document to a writable root.
func (p Policy) addRootUser(doc *specs.Spec) {
	ranged := p.Root.Layer.IDs.Ranged()
	doc.Root.Path = p.Root.Layer.Path()
	doc.Linux.Seccomp = seccomp.ForRoot(doc.Linux.Seccomp, !ranged)
	if p.bindOwner() != nil { // package bindowner handles the large ids
		doc.Linux.Seccomp = seccomp.WithUnshare(doc.Linux.Seccomp)
	} else if ranged {
		doc.Linux.Seccomp = seccomp.WithOwnersUpTo(doc.Linux.Seccomp, uint32(max(p.Root.Layer.IDCount-1, userns.Size)))
	}
	if p.hasAliases() {
		doc.Linux.Seccomp = seccomp.WithUserNamespaces(doc.Linux.Seccomp)
	}
	for i, m := range doc.Mounts {
		if m.Type == "devpts" && ranged {
			doc.Mounts[i].Options = append(m.Options, "gid=5") // the group tty
		}
	}
}

// oneID reports whether a writable root's users are all the same one on the host. Where a root
// daemon adds the agent's, a nested user namespace would lose the agent's files, so all stay root.
func (p Policy) oneID() bool { return !p.rootIDs().Ranged() }

// hasAliases reports whether some of a writable root's users are nested user namespaces.
func (p Policy) hasAliases() bool { return p.oneID() || p.bindOwner() != nil }

// rootSysctls lets every user ping and bind low ports, as Docker does.
func (p Policy) rootSysctls() map[string]string {
	sysctls := map[string]string{"user/max_user_namespaces": "0"}
	if p.hasAliases() {
		sysctls["user/max_user_namespaces"] = "1024"
	}
	if !p.ownsNetwork() || p.Join != "" {
		return sysctls
	}
	groups := p.Root.Layer.AllIDs().GIDs
	first, last := groups[0], groups[len(groups)-1]
	if first.Host > last.Host { // the kernel compares the host's ids; root has CAP_NET_RAW instead
		first = last
	}
	sysctls["net/ipv4/ping_group_range"] = fmt.Sprint(first.Inside, last.Inside+last.Count-1)
	sysctls["net/ipv4/ip_unprivileged_port_start"] = "0"
	return sysctls
}

// MountPoints returns what Root.Dir must have for a policy.
func (p Policy) MountPoints() (dirs, files []string) {
	p.Init, p.System = "", nil
	dirs, files = []string{path.Dir(InitPath), sysDir}, p.rootUserFiles()
	for _, m := range p.withDefaults().mounts() {
		if slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(m.Destination+"/", dir+"/") }) {
			continue
		}
		if info, err := os.Stat(m.Source); m.Type == "bind" && err == nil && !info.IsDir() {
			files = append(files, m.Destination)
		} else {
			dirs = append(dirs, m.Destination)
		}
	}
	return dirs, files
}

func (h *Host) rootCommand(doc *specs.Spec, p Policy) (supervisor.Spec, error) {
	b, ok := h.backend.(bwrapBackend)
	if !ok {
		return supervisor.Spec{}, &PolicyError{Field: "Root", Problem: "needs the bubblewrap backend"}
	}
	image := bubblewrap.Image{Scratch: p.Root.Scratch}
	if p.writableRoot() {
		image.Root, image.Entry.Capabilities = &supervisor.Root{Layer: *p.Root.Layer, IDs: p.rootIDs(), MountIDs: p.mountIDs()}, rootCapabilities
		image.Entry.SetID, image.Sysctls = p.Root.Layer.IDs.Ranged(), p.rootSysctls()
		image.Entry.ReadOnly, image.Nest = p.Root.ReadOnly, p.Profile.ProcessOne != ""
		image.Nodes = p.sharedNodes()
		if p.bindOwner() != nil { // for package bindowner; init withholds it from commands
			image.Entry.Capabilities |= 1 << unix.CAP_SYS_PTRACE
		}
		var err error
		if image.Files, err = p.sudoFiles(); err != nil {
			return supervisor.Spec{}, err
		}
	}
	if p.writableRoot() && p.Serve {
		image.Entry.Dirs, image.Entry.Files, image.Entry.SudoUser = []string{p.Cwd}, p.rootFiles(), &p.SudoUser
		p.addNames(&image.Entry)
	}
	spec, err := b.ImageCommand(doc, os.Getuid(), image)
	spec.OnDemand, spec.Emulator = p.Root.OnDemand, p.Root.Emulator
	if p.writableRoot() {
		spec.OnDemand = p.Root.Layer.OnDemand
	}
	return spec, err
}

// rootIDs adds the agent's host user and groups, so that root can use its files.
func (p Policy) rootIDs() userns.IDs {
	ids := p.Root.Layer.AllIDs()
	if os.Getuid() == 0 && p.sharesHostFiles() {
		ids.UIDs = append(slices.Clip(ids.UIDs), userns.Range{Inside: userns.Size, Host: int(p.HostUID), Count: 1})
		ids.GIDs = append(slices.Clip(ids.GIDs), userns.Range{Inside: userns.Size, Host: int(p.HostGID), Count: 1})
		// Init can keep only a mapped group when it adds a user's.
		next := max(p.Root.Layer.IDCount, userns.Size+1)
		for i, gid := range slices.Concat(p.DeviceGroups, p.Groups) {
			mapped := func(r userns.Range) bool { return r.Host <= gid && gid < r.Host+r.Count }
			if gid != 0 && !slices.ContainsFunc(ids.GIDs, mapped) {
				ids.GIDs = append(ids.GIDs, userns.Range{Inside: next + i, Host: gid, Count: 1})
			}
		}
	}
	return ids
}

// rootFiles keep the proxy and its CA in effect where su or sudo clears the variables. The files that do
// not apply are removed, because a snapshot may have brought them.
func (p Policy) rootFiles() map[string]string {
	var profile, apt, sudo string
	if proxy := p.proxyEnvironment(); proxy != nil {
		profile = exports(proxy) + p.trustProfile()
		maps.Copy(proxy, p.trustEnvironment())
		names := slices.Sorted(maps.Keys(proxy))
		sudo = fmt.Sprintf("Defaults env_keep += %q\n", strings.Join(names, " "))
	}
	if p.EnvPrefix != "" { // /etc/profile may have replaced PATH
		profile += "case :$PATH: in *:" + EnvDir + "/bin:*) ;; *) PATH=" + EnvDir + "/bin:$PATH ;; esac\n"
	}
	if !p.Root.Layer.IDs.Ranged() { // apt checks that it has changed its user
		apt = "APT::Sandbox::User \"root\";\n"
	}
	return map[string]string{"/etc/profile.d/skerry.sh": profile, "/etc/apt/apt.conf.d/00skerry": apt, "/etc/sudoers.d/skerry": sudo + p.sudoRules()}
}

// takeCommand moves the process out of the document where init has to look up its user or directory.
func (p Policy) takeCommand(doc *specs.Spec) *supervisor.Command {
	if !p.Serve && p.Root == nil && p.Tmp == "" {
		return nil
	}
	c := &supervisor.Command{Args: p.Args, Shell: p.Shell, Env: doc.Process.Env, Cwd: doc.Process.Cwd, User: p.User,
		KeepGroups: p.withoutBindUser().needsHostGroups(), RootKeepsGroups: p.bindsNeedGroups(), OwnerGroups: append(p.ownerGroups(), p.needlessGroups()...)}
	if p.writableRoot() { // init sets them for the user
		chosen := p.envWithImage(p.Root.Env)
		c.Env = slices.DeleteFunc(c.Env, func(pair string) bool {
			name, _, _ := strings.Cut(pair, "=")
			_, given := chosen[name]
			return !given && slices.Contains([]string{"HOME", "USER", "LOGNAME", "SHELL", "TMPDIR"}, name)
		})
	}
	c.Profile = p.Profile
	if c.Profile.DropCapabilities != 0 { // a user's own namespace starts with all others too
		c.Profile.DropCapabilities |= ^uint64(rootCapabilities)
	}
	doc.Process.Args, doc.Process.Env, doc.Process.Cwd = []string{"-"}, []string{"GOMAXPROCS=1"}, "/"
	return c
}
