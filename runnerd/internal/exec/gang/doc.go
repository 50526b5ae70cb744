// Package gang keeps the state of a gang on the runner of its rank 0: its ranks, when they
// start and stop, their merged log and the verdict. It calls nothing. The coordinator delivers
// the reports of the other ranks, and carries the decisions to them.
//
// # Design
//
// A gang is the execution of its rank 0. That runner keeps the gang's state beside the
// execution's directory, and decides when the ranks start and stop. The leader chooses the
// other runners and carries reports and orders. Gangs therefore need no Raft state, and every
// call on an execution works unchanged.
//
// Barrier. Each rank takes its image, devices and slot in the usual queues and then waits.
// Rank 0 checks a TCP connection to and from each. The start is saved before any rank gets it.
//
// Files. A rank runs in the directory of the agent's last rank on that runner, restored to the
// gang's snapshot. A pin keeps its result. The environment is only a tree and variables there,
// so it creates no record and takes no name. If the workspace changes while the gang waits,
// the ranks are replaced, a limited number of times.
//
// Log. Rank 0's daemon appends each rank's labelled output to a log of the usual format, so
// reading needs no other runner. It saves the rank's cursor first, and takes that back after a
// crash if the log is shorter.
//
// Verdict. A rank reports how long ago it ended, so the first failure is found without
// comparing clocks. A lost rank is dated at its last sign of life.
package gang
