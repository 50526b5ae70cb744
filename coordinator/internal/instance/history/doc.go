// Package history keeps a record of each instance, which outlives the instance and its runner.
//
// # Design
//
// Each coordinator has its own SQLite file, because a Raft write per instance would cost more than
// a start may. The leader takes the runners' changes, and every coordinator copies those of the
// others. A merge of two versions does not depend on their order, so any of this can be repeated.
//
// The leader also notes the starts, ends and deletions that it returns to callers. A pilot that
// vanishes between two polls therefore takes with it neither an instance's name nor its good end.
//
// An instance whose runner is gone, or no longer has it, gets an assumed end. That counts as a
// fault until the runner reports otherwise.
//
// The history never fails a start. While its file cannot be written, the changes wait in memory and on the runners.
package history
