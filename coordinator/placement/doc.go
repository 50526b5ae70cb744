// Package placement chooses a runner for an agent's new workspace. It is a pure
// function of what is known about the runners and of what is asked for, so that
// each choice can be explained, repeated and tested without a cluster.
//
// Placement is a pure function of the state and the request. In a large cluster the leader
// keeps a heap of its order for a second, and rereads only the runners at the top.
//
// Runners with the requested volumes come first, then those with enough free chips, CPUs and
// memory, then those with a free slot. The policy orders the rest. This package rejects an
// unhealthy runner; package routing falls back on one if no healthy runner is eligible.
package placement
