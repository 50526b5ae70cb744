// Package usage collects what agents use, reports it, and enforces quotas.
//
// # Design
//
// A runner keeps no account of usage. It computes a report from a cursor, its journal and its
// running executions. One command stores the rows and the next cursor, and only if the old
// cursor still matches, so nothing counts twice. The cursor is removed with the runner; rows
// are by day and agent.
//
// Instances are the exception: a runner sums their CPU time per agent in memory, because a
// mark per instance would make each cursor large.
//
// A usage row lists the agent's ancestors, so deleting a child does not refund its parent's
// quota. Quotas are records, checked against sums that are at most a second old. Before a
// refusal for storage, the leader asks the runners for their current heads.
//
// A running execution is counted every 15 seconds, in the days in which it runs. Without a
// reservation, its resident memory is sampled at that interval. A runner with hundreds of instances
// samples their memory less often. Storage is sampled every 10 minutes, and today's value also
// includes the current size.
package usage
