// Package diskuse attributes a runner's disk space to agents, and stops those that
// use the most before the others run out.
//
// Disk use is measured per agent only when the fall in free space since the last measurement
// could matter, so launches need no accounting. An agent is refused at a margin that grows
// with its use, which stops the largest first without fixed shares.
package diskuse
