// Package containerd runs a sandbox's OCI document with containerd and runc.
//
// containerd makes the name spaces and nothing else: the sandbox's pid 1 is
// runnerd-shim, which connects to the execution's supervisor (see package
// supervisor, LaunchConnect). Output, time-outs, limits and verdicts are the
// supervisor's, so that they are the same as with bubblewrap and hold while
// containerd, or the daemon, is away.
//
// The supervisor accepts that one connection only from a pid 1 with the agent's uid, and then removes the
// socket. The command's variables are passed over it, so containerd never stores them. Init loads the same
// seccomp filter as with bubblewrap. runc's cgroup holds only init, so a fork bomb or a memory bomb cannot
// kill it.
package containerd
