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
//  1. Families take turns, and so do the agents of a family. Only a start that succeeds uses a turn.
//  2. An agent's starts go oldest first. One that continues begun work precedes them, and none passes it.
//  3. A refusal holds for the agent's starts of that size, so smaller ones pass. A lack of places holds for
//     all, except begun work, which the runner may lend a place.
//  4. A start that later ones have kept out maxPassed times reserves that runner. Only begun work passes it
//     there. An agent has one reservation, for its oldest such start.
//
// A ticket contends only while its client seems to be there: during a call, during a watch, and between
// calls that come regularly. Otherwise it keeps its age, but others pass it.
//
// A start that has waited under another leader, or whose runner is unreachable, is expected: its agent's later
// starts wait for its next call. If its calls keep failing, that ends, and begins again when a runner connects.
package startqueue
