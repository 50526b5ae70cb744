// Package state is the replicated state of the coordinators and the pure
// processor that applies commands of the Raft log to it. Nothing here reads a
// clock, the environment or randomness: time and ids come with each command,
// stamped by the leader, so that every node computes the same state.
//
// # Design
//
// The replicated state is small and has no file lists: runners, agents, token hashes,
// workspaces, transfers, artifacts, image names, timers, inboxes, small tool records and the CA.
// It is kept in go-memdb, so that a snapshot never blocks. Commands are protobuf messages to which the
// leader adds a time and an idempotency id.
//
// Liveness, devices and load stay in the leader's memory, because they change constantly. Only
// up and down transitions are logged.
//
// A command version is enabled when all members support it. Membership and version commands
// are version 1, because they are needed to raise it.
//
// A restore keeps members, the CA, runner tokens and numbers, and workspace locations.
// Otherwise members would not recognize each other, and workspaces would be looked for where
// they are fenced.
package state
