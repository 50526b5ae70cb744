// Package cgroup finds out which control groups this process may make and turns
// limits into directories for the supervisor to create, on version 1, version 2
// and hybrid hosts. It changes the host only in Setup.
//
// # Design
//
// cgroups are used only for the host's memory reserve, for the families' instances, for memory
// and CPU limits (with swap 0), and for process limits before Linux 5.14. Entering a v1 cgroup
// can cost an RCU grace period, which a pooled command avoids on newer kernels by entering
// itself. Otherwise RLIMIT_NPROC applies per user namespace.
//
// runc's cgroup limits are not used: they would include init, and vanish before their counters
// are read.
//
// Without a delegated cgroup, or before systemd 254, the daemon moves to a scope. A service
// cannot restart into a subdivided cgroup that still has executions.
package cgroup
