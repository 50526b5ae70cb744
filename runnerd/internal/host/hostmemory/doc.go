// Package hostmemory measures the memory that a runner's sandboxes share, and finds those that were
// killed for it where they have no cgroups of their own.
//
// # Design
//
// /proc/meminfo describes the host, so free memory is the least of what the host, each enclosing
// cgroup and the runner's own total have left. The page cache counts as free.
//
// In a batch job, the kernel only counts kills for the whole job, and its log is closed to users.
// A script may survive its child and exit with 0. So while memory is short, the daemon samples the
// job's processes. When the count grows, the victim is the process that has vanished and that the
// kernel would have chosen first. If no sample shows the victim, all work of that moment gets a suspicion, and keeps its result.
// The count and the kills are saved, so a restart of the daemon loses neither.
package hostmemory
