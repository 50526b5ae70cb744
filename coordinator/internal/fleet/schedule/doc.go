// Package schedule orders the waits for capacity, and gives chips to them. It has no clock, locks or I/O.
//
// # Design
//
// Order. Projects come first by their recent use of chips, divided by their weights. The families of
// a project follow the same rule, and a family's agents take turns. An agent's own requests go by
// priority and age. Where no chips are wanted, all three levels take turns. A family's oldest request
// goes before all others once the family's later ones have been passing it for maxPassed.
//
// Grants. Each request in that order gets the first runners that have its chips free, all of them
// or none. A grant is a promise: its chips count as taken until the runner reports the claim, the
// owner withdraws it, or PromiseLife has passed. Runners keep the final admission.
//
// Reservations. Smaller requests pass one that does not fit. After its ReserveAfter, it reserves the
// runners whose leases end first, by their time limits. A later request can still have chips there
// if its own limit ends before the reserved one could begin, or if it leaves enough of them. Nothing
// holds a chip while it waits for others, and nothing is preempted. Where a runner limits families, an
// overdue request also keeps its part of that limit from its family's later ones.
// If one of a gang's reserved runners disconnects, it may be restarting, so the others stay reserved for a
// minute, even if the gang is cancelled meanwhile.
//
// Only the first 512 requests that do not fit can reserve runners, which limits the cost of a plan.
//
// Runners' queues. Some claims never pass the leader, such as those of commands in instances. If one
// of them takes the chips that a request was next for, that request is granted the runner although it
// is busy. The runner's own fair queue then orders the two.
package schedule
