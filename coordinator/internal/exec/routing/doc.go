// Package routing finds the runner for a call and forwards the call to it.
//
// The coordinator resolves an environment's name by listing it on the runner, so names need no
// Raft state.
//
// A command that its workspace's runner cannot start now goes to the leader's queue (visits.go). A runner's name
// selects the workspace whose home it is, wherever that is visiting.
//
// A pool is a routing target like a runner. New work goes to an executor, and a call on an
// execution to its holder. Only their selection distinguishes the two.
package routing
