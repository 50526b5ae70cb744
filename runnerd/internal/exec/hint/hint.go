// Package hint explains a command's result when the sandbox is its likely cause.
//
// A hint is a fact and then remedies, separated by "; ". Each remedy stands alone,
// because clients drop those that name a tool or parameter which the caller lacks.
//
// A hint is a guess from the command's text, its exit code and the last 4 KiB of each stream. A
// command that succeeds gets one only if it stored settings in a temporary HOME, or hid a failed
// install, activation or module load.
package hint

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"

	"skerry.internal/internal/base/netfallback"
)

// Run is what is known about a finished command.
type Run struct {
	// HostNetwork: Network gives the host's network.
	HostNetwork bool
	// NoSockets: it could not create any.
	NoSockets bool
	// Direct: it had DNS. Without a Network, that is its group's.
	Direct bool
	// SharesVolumes: it is a gang of several ranks that mount a volume.
	SharesVolumes bool
	// MayStartInstance: the caller could start an instance on this runner.
	MayStartInstance bool
	// OneID: it ran in an instance with the root mode "single".
	OneID bool
	// Command is its shell text, script or arguments.
	Command string
	// Output is the end of its output.
	Output string
	Failed bool
	// Network is its policy; empty if it has none. Networks are those that the caller may name.
	Network  string
	Networks []string
	// Beside are the running executions that it could have joined.
	Beside                                          []string
	Joined, Environment, PersistentHome, HasDevices bool
}

func pattern(expr string) func(string) bool {
	re := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
	return func(text string) bool { return re().MatchString(text) }
}

// packaged matches the programs that an environment usually provides.
const packaged = `(python|pip3?|conda|mamba|micromamba|uv|Rscript|R)`

var (
	installs     = pattern(`\b(pip[\d.]*|uv pip|conda|mamba|micromamba|poetry)( +-\S+)* +(install|create|env create)\b|\buv +(add|sync)\b|install\.packages|BiocManager::install`)
	installsApt  = pattern(`\b(apt|apt-get|yum|dnf|apk)( +-\S+)* +(install|update|add)\b`)
	aptError     = pattern(`(?m)^E: `)
	configures   = pattern(`\bgit +config +--global +(--add +|set +)?[\w.-]+ +[^\s;&|)]|\bpip[\d.]* +(config +set|install\b[^;&|\n]* --user)\b|>>? *"?(~|\$HOME|\$\{HOME\})/`)
	usesVenv     = pattern(`/bin/activate\b|venv/bin/|\b(uv|poetry) +run\b`)
	callsLocal   = pattern(`\blocalhost\b|\b127\.0\.0\.1\b|\[::1\]|\b0\.0\.0\.0:`)
	quietClient  = pattern(`\b(curl +(\S+ +)*(-[a-zA-Z]*s[a-zA-Z]*|--silent)|wget +(\S+ +)*(-[a-zA-Z]*q\S*|--quiet)|nc +-\w*z\w*)\b`)
	noPython     = pattern(`\b` + packaged + `: (command )?not found|\b(make(\[\d+\])?|env|xargs): ['‘]?` + packaged + `['’]?: (No such file|Command not found)`)
	missingInTmp = pattern(`(?m)(/tmp|/home/agent)/[^\n]*No such file or directory|No such file or directory: '(/tmp|/home/agent)/`)
)

func (r Run) says(messages ...string) bool {
	return slices.ContainsFunc(messages, func(m string) bool { return strings.Contains(r.Output, m) })
}

func (r Run) cannotResolve() bool {
	return r.says("Could not resolve", "in name resolution", "Name or service not known", "unable to resolve host", "Couldn't resolve host",
		"EAI_AGAIN", "ENOTFOUND", "dns error", "no such host", "Network is unreachable", "UnknownHostException", "UnresolvedAddressException", "Unknown host",
		"could not translate host name", "bad address '", "Name does not resolve", "NXDOMAIN", "ENETUNREACH")
}

// lostOutside reports whether a connection that may have left the sandbox was refused or reset.
func (r Run) lostOutside() bool {
	local := callsLocal(r.Command) || r.says("localhost", "127.0.0.1", "172.27.83.")
	return !local && r.says("Connection refused", "Connection reset", "ECONNREFUSED", "ECONNRESET", "Connect call failed", "Couldn't connect to server")
}

func (r Run) portHint() string {
	return "the server is down, or it is outside and network policy " + r.Network + " does not allow that port or its private address; " +
		"a protocol other than HTTP or TLS needs a rule with its port"
}

// Of returns the hint for a run, or "".
func Of(r Run) string {
	causes := []func() string{r.install, r.nested, r.sockets, r.localhost, r.network, r.identity, r.jobScript, r.packages, r.space, r.oneDie, r.sandbox}
	if !r.Failed { // a pipe or plain bash can hide these failures
		causes = []func() string{r.install, r.jobScript, r.home}
	}
	for _, cause := range causes {
		if hint := cause(); hint != "" {
			return hint
		}
	}
	return ""
}

// InInstance is Of for a command in an instance, which has no image if hostSystem is set.
func InInstance(r Run, hostSystem bool) string {
	if hint := cmp.Or(r.oneID(), r.nested(), r.jobScriptInInstance(), r.sockets(), r.deviceNode(), r.oneDie(), r.threads()); hint != "" {
		return hint
	}
	noNetwork := r.cannotResolve() || r.says("Temporary failure resolving", "(from versions: none)")
	switch {
	case !r.Failed && !installsApt(r.Command):
		return ""
	case r.Environment && installs(r.Command) && (r.cannotInstall() || r.Network == "" && noNetwork):
		return "a command cannot change the instance's environment; add packages with environment_install, " +
			"then restart the instance with instance_change, operation resume and latest_environment"
	case hostSystem && r.says("Read-only file system", "are you root", "sudo: command not found", `"no new privileges" flag`, "externally-managed-environment"):
		return "an instance without an image has no root user, and its system is read-only; start an instance from an image"
	case r.sudoIsPowerless():
		return "sudo could not raise the user's privileges; run the command with user root; or stop and resume the instance, if an older version of Skerry started it"
	case r.HostNetwork && noNetwork:
		return ""
	case r.Network == "" && noNetwork && r.Direct:
		return "no running member of the instance's group has that name, and the instance has no network policy"
	case r.Network == "" && noNetwork && len(r.Networks) > 0:
		return "the instance has no network; start one with one of these network policies: " + strings.Join(r.Networks, ", ")
	case r.Network == "" && noNetwork:
		return "the instance has no network; ask an admin for a network policy, and start an instance with it"
	case r.Network != "" && r.says("CONNECT tunnel failed, response 403", "Tunnel connection failed: 403", "HTTP code 403 from proxy", "Proxy tunneling failed: Forbidden"):
		return "network policy " + r.Network + " or the instance's filter does not allow that host"
	case r.Network != "" && r.Direct && r.cannotResolve():
		return "network policy " + r.Network + " or the instance's filter does not allow that host, or no server or running member of its group has that name"
	case r.Network != "" && r.Direct && r.lostOutside():
		return r.portHint()
	case r.Network != "" && noNetwork && r.cannotResolve():
		return "network policy " + r.Network + " works only through its HTTP proxy here, and the instance's proxy_only says why; use a program or option that follows $https_proxy"
	case r.says("skerry-lease: command not found", "skerry-lease: not found"):
		return "only an instance that was started with lease_npu has skerry-lease; start one, or set npu for this command"
	case !r.HasDevices && r.says("npu-smi: command not found", "nvidia-smi: command not found", "No CUDA GPUs are available", "libascend_hal.so"):
		return "the command had no accelerator; set npu to the number of devices"
	}
	return ""
}

func (r Run) addPackages() string {
	if r.Environment {
		return "add packages with environment_install"
	}
	return "create an environment with environment_create, add packages with environment_install, and set environment_id"
}

func (r Run) orInstance() string {
	if !r.MayStartInstance {
		return ""
	}
	return "; or start an instance from an image with instance_start, and work as root there"
}

// cannotInstall reports whether an installer was missing, or was not allowed to write.
func (r Run) cannotInstall() bool {
	return noPython(r.Output) ||
		r.says("externally-managed-environment", "externally managed", "PEP 668", "Read-only file system", "is not writable", "NotWritableError", "No module named pip")
}

func (r Run) install() string {
	switch {
	case installsApt(r.Command) && r.says("are you root", "Permission denied", "not found", "Read-only file system", "superuser privileges"),
		r.Failed && (r.says("are you root?", "requires superuser privilege") || installsApt(r.Command) && aptError(r.Output)):
		return "the sandbox has no root user, and its system is read-only; " + r.addPackages() + r.orInstance()
	case !installs(r.Command):
	case r.cannotInstall():
		return "a command cannot change the installed packages; " + r.addPackages()
	case r.Network == "" && (r.cannotResolve() || r.says("(from versions: none)", "CondaHTTPError", "unable to access index")):
		return "the command had no network; " + r.addPackages()
	}
	return ""
}

func (r Run) sockets() string {
	unreached := r.cannotResolve() || r.says("Address family not supported", "address family not supported", "Couldn't connect to server", "Could not connect to server", "Temporary failure resolving")
	if !r.NoSockets || !r.Failed || !unreached {
		return ""
	}
	return "the command could create no socket, not even a local one, because " + netfallback.Cause + "; use another runner; or use the network policy host-network, if the runner offers it"
}

func (r Run) localhost() string {
	refused := r.says("Connection refused", "ECONNREFUSED", "Couldn't connect to server", "Could not connect to server", "Failed to connect to")
	local := callsLocal(r.Command) || callsLocal(r.Output)
	unreached := refused && (local || len(r.Beside) > 0) || local && quietClient(r.Command) && strings.TrimSpace(r.Output) == ""
	switch {
	case r.Joined || r.HostNetwork || r.cannotResolve() || !unreached:
		return ""
	case len(r.Beside) > 0:
		return "each command has its own localhost; to reach the server of a running execution, set join to its ID: " + strings.Join(r.Beside, ", ")
	case strings.Contains(strings.NewReplacer("&&", "", ">&", "", "&>", "").Replace(r.Command), "&"):
		return "" // it starts its own server
	}
	hint := "each command has its own localhost, and no other command is running; start the server with background and concurrent, and then set join to its ID; or start the server and its client in one command"
	if r.Network != "" {
		hint += "; for a port of the runner that policy " + r.Network + " allows, run the client with no_proxy= NO_PROXY="
	}
	return hint
}

func (r Run) network() string {
	others := slices.DeleteFunc(slices.Clone(r.Networks), func(name string) bool { return name == r.Network })
	remedy := "ask an admin for a network policy that allows the host"
	if len(others) > 0 {
		remedy = "set network to one of: " + strings.Join(others, ", ")
	}
	switch {
	case r.Network == "" && (r.cannotResolve() || quietClient(r.Command) && strings.Contains(r.Command, "://") && !callsLocal(r.Command)):
		return "the command had no network; " + remedy
	case r.Network == "" || r.HostNetwork:
	case r.says("CONNECT tunnel failed, response 403", "Tunnel connection failed: 403", "HTTP code 403 from proxy", "Proxy tunneling failed: Forbidden"):
		return "network policy " + r.Network + " does not allow that host; " + remedy
	case r.Direct && r.cannotResolve():
		return "network policy " + r.Network + " does not allow that host, or it does not exist; " + remedy
	case r.Direct && r.lostOutside():
		return r.portHint()
	case r.cannotResolve():
		return "network policy " + r.Network + " gives a command only its HTTP proxy; use a program or option that follows $https_proxy, or run it in an instance"
	}
	return ""
}

func (r Run) identity() string {
	if !r.says("Please tell me who you are") {
		return ""
	}
	if r.PersistentHome {
		return "git has no author; run git config --global user.name NAME, and the same for user.email"
	}
	return "git has no author, and HOME is wiped after each command, with any git config --global; run git config user.name NAME in the repository, and the same for user.email; or set persistent_home on every command"
}

func (r Run) packages() string {
	switch {
	case !r.Environment && r.says("python: ", "python': ", "python’: ") && noPython(r.Output):
		return "the command had no environment; run python3; or create an environment with environment_create, and set environment_id"
	case !r.says("ModuleNotFoundError", "there is no package called", "Missing optional dependency", "ImportError: `Import ", "Unable to find a usable engine") && !noPython(r.Output):
		return ""
	case r.Environment && usesVenv(r.Command):
		return "a virtual environment in the workspace hides the environment's packages; run python without it"
	case r.Environment:
		return "the environment may lack a package; " + r.addPackages()
	}
	return "the command had no environment, so it sees only the system's packages; set environment_id to one from environment_list; or " + r.addPackages()
}

func (r Run) space() string {
	switch {
	case r.says("insufficient shared memory", "out of shared memory"), r.says("No space left on device") && r.says("/dev/shm", "</torch_"):
		return "/dev/shm is full; set shm to a larger size"
	case !r.says("No space left on device"):
	case r.says("/home/agent") && !r.PersistentHome:
		return "HOME is small; write to the workspace; or set persistent_home"
	case r.says("/tmp/"):
		return "/tmp is small; write to the workspace, and set TMPDIR to a directory there"
	}
	return ""
}

func (r Run) sandbox() string {
	switch {
	case !r.HasDevices && r.says("npu-smi: command not found", "nvidia-smi: command not found", "No CUDA GPUs are available", "Found no NVIDIA driver", "libascend_hal.so"):
		return "the command had no accelerator; set npu to the number of devices"
	case r.SharesVolumes && r.says("Permission denied") && r.says("/data/"):
		return "each runner can give an agent another UID, so one rank may not write where another has; ask an admin for a project user that is the same on all runners"
	case r.says("Read-only file system"):
		return "only the workspace, HOME, /tmp and writable volumes can be changed; write to the workspace"
	case r.says("sudo: command not found", "sudo: not found", "must be owned by uid 0"), r.sudoIsPowerless():
		return "the sandbox has no root user; run the command without sudo" + r.orInstance()
	case r.says("Cannot connect to the Docker daemon", "docker: command not found"):
		return "the sandbox cannot run containers; run the program directly"
	case r.threads() != "":
		return r.threads()
	case r.says("EOF when reading a line"):
		return "standard input is empty; pipe the input into the program"
	case missingInTmp(r.Output) && (!r.PersistentHome || r.says("/tmp/")):
		return "/tmp is wiped after each command, and so is HOME unless it is persistent; keep files in the workspace"
	}
	return ""
}

func (r Run) home() string {
	if r.PersistentHome || !configures(r.Command) {
		return ""
	}
	return "HOME is wiped after each command, with what this one stored there; keep settings in the workspace, as git config does without --global; or set persistent_home on every command"
}
