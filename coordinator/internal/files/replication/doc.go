// Package replication tracks workspace heads, replicates them and moves workspaces
// between runners.
//
// # Design
//
// Heads are logged in batches, up to 100 ms late, and flushed when a link ends. A write is
// acknowledged by the runner's commit.
//
// Fencing. A move raises the epoch. The old runner cancels its work and commits it to its own
// store as a branch. Coordinators accept no head of an old epoch.
//
// Check before use. When a runner connects, the leader sends the recorded store identity and
// commits, and the runner checks ancestry. A store cannot change under a running daemon, so
// later heads need no check. The finding is reversible, because the commonest cause is an
// unmounted disk.
//
// Bundles. A replica is one tree with the head, the retained commits and the agent's
// environments, so the existing grants, pulls and pins move it. The state indexes the ids of
// environments that moved; other ids are routed by their runner number.
//
// Handover. A move from a live runner copies ahead, commits the new epoch, fences the old
// runner and then takes its final head. No write acknowledged in between is left behind. If
// that runner fails first, the replica is used and the agent is notified.
//
// Repair. A runner works out what its damaged objects affect, and reports that over its link.
// The leader keeps the reports in memory, since the runner's store remembers the damage. It
// asks other runners for the objects by digest, so any copy serves, and two damaged copies can
// repair each other. With --accept-loss, the holder builds a bundle of what is intact.
//
// The cause of a blocked restore is the detail of the recorded head, written only when it
// changes. It needs no new command.
//
// For a fork, one command creates the child. Its workspace is restored like a moved one, from
// a leased bundle without history. The call does not wait for a long copy; the child's first
// call does.
//
// Return. A runner that gets a workspace back renames the old head to WORKSPACE@EPOCH, which
// keeps the branch readable.
//
// Migration. A drain copies ahead, holds the workspace's new calls in the leader's memory
// until it is idle, and hands it over. What remains to move follows from the state. One
// function chooses the destination.
package replication
