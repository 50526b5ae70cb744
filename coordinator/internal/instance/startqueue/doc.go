// Package startqueue orders the starts of instances that wait for capacity. It has no clock, locks or I/O.
//
// # Design
//
// A start has a ticket from its first call until its last. It waits only after every runner has refused
// it or was kept for others. Runners decide what fits, so the queue only decides who asks next. It
// offers a runner to one ticket at a time, and asks again after the runner reports freed capacity.
// A runner that no ticket waits for takes starts concurrently.
//
// These rules give the next ticket for a runner:
//
//  1. Projects, their families and a family's agents take turns, by package schedule. A start uses a turn if it succeeds or misses its offer.
//  2. An agent's starts go oldest first. One that continues begun work precedes them, and none passes it.
//     An offer that is unused for offerLife goes to the next ticket, even if that has the same unreachable client.
//  3. A refusal holds for the agent's starts of that size, so smaller ones pass. A lack of places holds for
//     all, except begun work, which the runner may lend a place.
//  4. A start that later ones have kept out maxPassed times reserves that runner. Only begun work passes it
//     there. An agent has one reservation, for its oldest such start.
//  5. For one lease after a family has missed an offer, its tickets that are between calls come last, and give up
//     their offers to other agents' calls. However many it has, others so wait for only one unused offer.
//
// # The lease
//
// A ticket contends while a call or a watch of it is in flight, and afterwards under a lease of 7 seconds.
// Its client renews the lease by repeating the call before it ends, or with a watch. A ticket that does
// not contend keeps its age, but others pass it.
//
// A lease that was never renewed lets its ticket contend for only half a second, and not at all without a key.
// Many programs never repeat a refused start, and those that call less often than the lease would keep a free
// runner from each other forever. A cancelled watch leaves such a lease, and a cancelled call leaves none.
//
// A start that has waited under another leader, or whose runner is unreachable, is expected: its agent's later
// starts wait for it while it has a lease. That ends after maxReturn, and begins again when a runner connects.
package startqueue
