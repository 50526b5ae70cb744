// Package sandbox states what sandboxed code may see and use, finds out what
// this host can enforce of it, and turns both into something to run.
//
// A Policy is the intent. Policy.Spec writes it down as an OCI runtime-spec
// document, which package bubblewrap translates to a command line and package
// containerd has run by runc; package document says what it may hold. Package
// seccomp holds the system call profile, package cgroup the resource limits,
// package supervisor the process that runs and outlives everything.
//
// Open probes the host by running real sandboxes of one backend and gives a
// Host: its Report says how strong the sandbox is here (the tier), what is
// missing and how to get it; its Command makes an execution's spec. Once the
// supervisor runs, Begin makes the sandbox where the supervisor does not make it
// itself, and after its verdict End removes what is left; both do nothing with
// bubblewrap. What a policy asks for and the host cannot give is an error, never
// a weaker sandbox.
//
// # Design
//
// containerd runs the spec with listed additions, and the bubblewrap backend translates it to
// arguments. One supervisor serves both, so logs, verdicts, timeouts and restarts are the same
// code. With containerd, the daemon starts the supervisor and creates the container, whose
// init connects back; the next daemon completes an interrupted launch. docs/reference/security.md lists
// the guarantees.
//
// The data directory has mode 0711 and each tree 0700, because bubblewrap resolves descriptors
// back to paths. If a parent is closed to sandbox users, the supervisor binds the tree in its
// own mount namespace.
//
// /sys is a copy of allowlisted attributes, because a real sysfs exposes host identifiers.
//
// The kernel charges inotify to the user who made a namespace. A daemon that is not root
// therefore starts each family's sandboxes below one user namespace with lower limits. Its own
// waits share one inotify instance.
//
// Where the host cannot create network namespaces, Config.NetworkFallback lets a seccomp filter
// provide NetworkNone. Whatever else needs such a namespace is refused, and the tier says so.
package sandbox
