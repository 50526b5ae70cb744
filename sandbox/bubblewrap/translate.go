package bubblewrap

import (
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"skerry.internal/sandbox/supervisor"
)

// translation is one document on its way to a command line.
type translation struct {
	config    Config
	spec      *specs.Spec
	image     *Image // nil: the root is trusted
	asRoot    bool   // the daemon is root; set only with an image
	files     []supervisor.FileArg
	named     []string // sources named by path
	unsized   []supervisor.Tmpfs
	unchecked []uncheckedBind
	// Positions in the options of the variables and the working directory.
	envStart, envEnd, cwd int
}

// uncheckedBind is a descriptor that bubblewrap mounts by its path.
type uncheckedBind struct{ fd, target string }

func (t *translation) bindChecks() []string {
	var out []string
	for _, b := range t.unchecked {
		out = append(out, b.fd, b.target)
	}
	return out
}

// options are bubblewrap's, in the order in which it acts on them.
func (t *translation) options() ([]string, error) {
	out, err := t.namespaces()
	if err != nil {
		return nil, err
	}
	out = append(out, "--die-with-parent", "--new-session", "--as-pid-1", "--cap-drop", "ALL")
	if t.image != nil {
		out = append(out, "--cap-add", "ALL")
	} else if t.config.LeavesBoundingSet {
		out = append(out, "--cap-add", "CAP_SETPCAP")
	}
	if t.config.Legacy {
		out = append(out, "--unsetenv", supervisor.MarkEnv)
	} else {
		out = append(out, "--clearenv")
	}
	t.envStart = len(out)
	for _, pair := range t.spec.Process.Env {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, unsupported("environment entry %q", pair)
		}
		out = append(out, "--setenv", supervisor.Literal(name), supervisor.Literal(value))
	}
	t.envEnd = len(out)
	out = append(out, t.root()...)
	mounts, err := t.mounts()
	if err != nil {
		return nil, err
	}
	out = append(out, mounts...)
	out = append(out, masks(t.spec)...)
	t.cwd = len(out) + 1
	return append(out, "--chdir", supervisor.Literal(t.spec.Process.Cwd)), nil
}

func (t *translation) namespaces() ([]string, error) {
	flags := map[specs.LinuxNamespaceType]string{
		specs.UserNamespace: "--unshare-user", specs.PIDNamespace: "--unshare-pid", specs.IPCNamespace: "--unshare-ipc",
		specs.UTSNamespace: "--unshare-uts", specs.NetworkNamespace: "--unshare-net", specs.CgroupNamespace: "--unshare-cgroup",
		specs.MountNamespace: "", // always
	}
	var out []string
	var have []specs.LinuxNamespaceType
	for _, ns := range t.spec.Linux.Namespaces {
		flag, ok := flags[ns.Type]
		if !ok || ns.Path != "" {
			return nil, unsupported("namespace %s %s", ns.Type, ns.Path)
		}
		have = append(have, ns.Type)
		if flag != "" {
			out = append(out, flag)
		}
	}
	for _, needed := range []specs.LinuxNamespaceType{specs.UserNamespace, specs.PIDNamespace, specs.MountNamespace} {
		if !slices.Contains(have, needed) {
			return nil, unsupported("a sandbox that shares the host's %s namespace", needed)
		}
	}
	if t.spec.Hostname != "" {
		if !slices.Contains(have, specs.UTSNamespace) {
			return nil, unsupported("a host name without a uts namespace")
		}
		out = append(out, "--hostname", supervisor.Literal(t.spec.Hostname))
	}
	user := t.spec.Process.User
	out = append(out, "--uid", strconv.Itoa(int(user.UID)), "--gid", strconv.Itoa(int(user.GID)))
	if t.config.DisableUserns && t.image == nil {
		out = append(out, "--disable-userns")
	}
	return out, nil
}

// bind mounts a host path, by descriptor unless it lies in a system directory.
func (t *translation) bind(readOnly bool, source, target string) []string {
	if under(source, t.config.SystemDirs) {
		t.named = append(t.named, source)
		return []string{choose(readOnly, "--ro-bind", "--bind"), source, target}
	}
	name := "bind" + strconv.Itoa(len(t.files))
	fd := t.addFile(supervisor.FileArg{Name: name, Path: source})
	if t.config.BindFD {
		return []string{choose(readOnly, "--ro-bind-fd", "--bind-fd"), fd, target}
	}
	t.unchecked = append(t.unchecked, uncheckedBind{fd, target})
	return []string{choose(readOnly, "--ro-bind", "--bind"), "{path:" + name + "}", target}
}

func (t *translation) addFile(f supervisor.FileArg) (placeholder string) {
	t.files = append(t.files, f)
	return "{fd:" + f.Name + "}"
}

func choose(cond bool, yes, no string) string {
	if cond {
		return yes
	}
	return no
}

func under(path string, dirs []string) bool {
	for _, dir := range dirs {
		if path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/") {
			return true
		}
	}
	return false
}
