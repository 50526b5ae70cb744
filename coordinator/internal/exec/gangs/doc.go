// Package gangs directs executions that span several runners. The runner of rank 0 keeps
// a gang's state and takes its decisions. The leader chooses the other runners, and carries
// messages between the ranks. It keeps nothing that the next leader could not read from them.
//
// # Design
//
// Ranks. Rank 0 stores the request and the caller's token id. The leader sends that request to
// each other runner as that token, so it passes the usual checks there. The rank's id is
// recorded first, and has the gang's time, which gives the rank the gang's age in the runner's
// queues.
//
// Chips. The scheduler grants a gang its chips on all runners together, and keeps small jobs from
// starving it. On pilots and older runners, the reservations of the runners' own queues do that.
//
// No deadlock. A pure function gives each runner to at most one gang that has not started, in
// the scheduler's order. Such a gang waits only for work that runs. If a new leader finds two on
// one runner, the later one releases everything.
//
// SuperPoDs. Rank 0 does not start a gang whose ranks report alternating SuperPoDs. The leader
// remembers those reports, and places the ranks again in a valid order.
//
// Loss. Only a leader declares a rank lost, after 20 seconds of failed calls. Without a
// leader, ranks continue.
package gangs
