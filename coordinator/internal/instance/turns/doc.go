// Package turns runs the leader's queue of starts. Package startqueue has the rules; this one has
// the lock, the clock, the calls that wait, and the queue's demand for pilots.
//
// # Design
//
// A call waits either in the start itself, or in AwaitTurns, which serves all starts of a listener and
// is safe to cancel. Neither does any work until a runner reports freed capacity.
//
// Starts with equal needs share the list of runners that could take them. A survey renews those lists,
// and takes a fixed share of the time however many there are.
//
// A start that waits for chips keeps its ticket and its lease here, but the scheduler orders it among
// commands and gangs, and chooses its runner (chips.go).
//
// The queue is not in the log. Followers copy its order every second, and a new leader lets each of an agent's
// starts wait briefly for the older ones to return. Clients of AwaitTurns also say how long they have waited,
// which serves a single coordinator. A client can so change only the order of its own starts.
package turns
