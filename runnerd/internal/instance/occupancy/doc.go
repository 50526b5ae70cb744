// Package occupancy decides whether a runner takes another instance. It does no I/O.
//
// # Design
//
// Memory limits are not reservations, because harnesses request many times what they use. A start
// needs measured free memory instead, less what recent starts are still expected to take. The
// expectation comes from the agent's other instances. The more of them have settled, the more starts
// they vouch for, so one idle instance does not admit a hundred large ones.
//
// An idle instance cannot be told from one that grows later. A large first burst therefore pauses
// until its first instances have settled.
//
// Groups start one member at a time, and do not declare their size. They could all hold one place
// and wait for another. So a new group leaves memory for one more member, and one group of a family
// at a time may exceed the number of instances.
//
// The order of starts is the coordinator's. A refusal tells it what is lacking, and Eased when to ask again.
//
// The kernel's other limits lower the number of instances. Their use is estimated, because
// an ordinary user cannot measure most of them.
package occupancy
