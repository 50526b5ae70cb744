// Package reclaim deletes workspaces, branches and agents, and stops agents' work.
//
// # Design
//
// A deletion marks its target for the undo period. One command then removes the records and
// lists what each runner must erase. The list shrinks as runners confirm or are removed, so no
// tombstone stays. A runner erases only on such an order, never because a record is missing: a
// restored state can lack records. For the same reason a restore discards the snapshot's
// deletions.
//
// Runners keep environments and outputs by agent name. An agent therefore gets no workspace on
// a runner with an outstanding erasure, and a purged name is reserved until the last one.
//
// The state does not say where an agent has instances or images, so a purge lists every runner
// that could have any. This, and inbox entries from a runner without the agent's workspace,
// need command version 7.
//
// A restarted runner holds its recovered queue until the leader has cancelled what archived
// agents queued.
package reclaim
