// Package journal is a runner's own durable state: one SQLite file that holds
// executions, workspaces, the uid of each agent and the runner's number. There
// is one writer, which commits waiting changes as a group; what a call
// acknowledged is on disk (WAL, synchronous=FULL).
//
// The runner's journal is one SQLite file (WAL, synchronous=FULL, one writer, group commit),
// whose durable commits are faster than bbolt's.
package journal
