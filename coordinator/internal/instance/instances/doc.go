// Package instances places instances on runners, and serves the calls that concern more
// than one runner. Runners keep the records; the state has only the locations of moved instances.
//
// # Design
//
// Runners report each agent's instances, and the agents in their journals. The leader so
// knows, without the log, whom to ask for an agent's instances and their commands.
//
// In a large cluster, a start compares a sample: some runners with the image or its largest
// layers, and some at random. It reads all runners only if none of those takes the instance.
//
// A runner decides whether an instance fits. A start that none takes waits in the queue of package turns,
// and asks again when it is its turn.
//
// A repeated start waits for an unreachable runner that may know its key. If the key's first call came to this
// leader, those are only the runners to which it has sent the start (newkeys.go). Otherwise they are all but
// those that have been down since before the client first sent the key (keyages.go).
//
// A start fails at once if no runner or pool could ever take it (unsatisfiable.go).
//
// Starts under a quota of instances are serialized until the runner has the record. The leader
// asks runners for exact counts only when its own upper limit reaches the quota.
//
// A group is where its members are, so a start asks the runners: first those that reported the
// group, and for a new group all that the agent uses. Its other starts wait until a runner has the
// first member's record. An unreachable runner keeps the groups that it last reported. A new leader
// lacks that report, and uses the groups that were recorded when the runner went down. Without
// that record, it waits for a runner that may have had instances of the agent.
// A drain does not move members, because the runners cannot hand over several instances atomically.
//
// A named volume is found in the same way; both are anchors. It holds data, so an unreachable runner
// that may have it is never given up.
//
// A stopped instance moves as a hidden snapshot below a new, empty layer. The new runner
// checks its spec like a start's. One command then records that runner, while the instance's
// calls are held. A sweep deletes the copy that an interrupted move leaves, but only if the
// recorded runner has the instance.
//
// A pilot that ends hands its stopped instances and named volumes over to storage runners. A stored
// instance is in no group. It is placed like a new one when it is next needed, so members meet again.
// A volume is copied and then deleted, and no instance runs with it while a storage runner has it.
// Two copies are therefore equal, and the log need not say which one counts. A volume that was not
// saved becomes a stored one without files, which refuses starts until its owner deletes it.
// So that a later leader can do that, the state records a volume's pilot before the pilot gets it.
//
// The command that marks a runner as down lists the instances, named volumes and named images that
// only it has, so that a later leader can name a loss.
//
// Among permanent runners, a start prefers those with the free chips that it needs, then those with
// the image unless they are much busier than the rest, then those with the fewest instances, and
// then those with the most free memory. need.prefer has the whole order.
//
// Pilots are instead filled up to one instance per CPU, so that the others can become idle and end.
// Beyond that, the pilot with the fewest instances per CPU is next. A pilot with much less time left
// than the others comes after them.
package instances
