// Package audit records calls in hash-chained files outside Raft, and queries the files
// of all coordinators.
//
// One interceptor writes the audit log, and each RPC's rule decides whether. A handler can
// exempt a call that only polls. Each coordinator has its own files, because a Raft write per
// call would cost more than a launch may. Unauthenticated callers have a separate chain.
//
// Calls do not wait for the disk. Records are written in the background and synced every second,
// so a crash can lose those of the last second.
package audit
