// Package diskuse attributes a runner's disk space to agents, and stops those that
// use the most before the others run out.
//
// Disk use is measured per agent only when the fall in free space since the last measurement
// could matter, so launches need no accounting. An agent is refused at a margin that grows
// with its use, which stops the largest first without fixed shares.
//
// An agent's margin is the largest of three amounts: half of its use, up to half of store.min_free; a
// twentieth of its use; and the most space that one of its old snapshots takes. Each child agent has its
// own margin. The same rules apply to inodes and to the store's limits.
//
// Writers are killed when they are about to take the free space below half of store.min_free, and would
// fill the disk within a minute. The runner begins with the agent that writes most. A killed writer gets
// the cause "disk", which is its own limit, only if it is larger than the disk's reserve and than every
// writer that continues, and has a quarter of the total size of those that were killed. The others get
// "host_disk", which is a fault of the cluster.
package diskuse
