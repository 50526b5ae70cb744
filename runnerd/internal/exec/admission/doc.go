// Package admission decides which executions may start on a runner. It has no
// clock, locks or I/O.
//
// Admission is a pure allocator of slots, CPUs and memory. Nothing is preempted, so a full
// runner lends slots to families below their share.
//
// A free slot goes to the family of agents that holds the smallest share of slots, CPUs or memory. On a
// full runner, a family with nothing running may start one command, unless as many families as slots are
// already running. A family below its equal share may start more, until the runner has one and a half times
// as many commands as slots.
package admission
