// Package workspace keeps the directories of agents on a runner: writers
// admitted in the order of asking, every change committed to the content store,
// writes by the daemon held beneath the directory by the kernel.
//
// # Design
//
// A workspace has one queue for exclusive, ordered and concurrent writers. Each waits only for
// earlier conflicting ones, so none starves. A second lock serializes commits and the daemon's
// own writes.
//
// A paused writer's file looks stable by its timestamps, so a commit also asks the kernel
// whether a changed file is open for writing (F_SETLEASE).
//
// A commit's source, KIND[+EXECUTION...]:DETAIL, names the other running executions.
// Provenance and an execution's changes derive from it, so they survive restarts without more
// state.
//
// A commit over quota is still made: I1 requires it, and the agent must be able to run rm.
//
// An idle directory is dropped by one rename, after a full walk has matched the head. A
// missing directory is always restored from the head.
package workspace
