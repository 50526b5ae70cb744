// Package runners registers, lists, drains and removes runners.
//
// One link per name. A daemon closes its link before it dials again, so a second link beside
// one that responds is a duplicate and is refused. The journal records its owner process and
// its own inode, so a daemon on a copy detects that before it recovers any execution.
//
// A runner's events come from a watcher of the replicated state and are kept in memory, so
// they need no Raft command and no space in snapshots.
package runners
