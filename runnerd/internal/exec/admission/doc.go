// Package admission decides which executions may start on a runner. It has no
// clock, locks or I/O.
//
// Admission is a pure allocator of slots, CPUs and memory. Nothing is preempted, so a full
// runner lends slots to families below their share.
package admission
