// Package npu keeps the accelerators of a host: which there are and how they
// fare, who holds which, and who is next.
//
// A Driver knows one kind of device: what the host has of it, what a sandbox
// needs to use it, and how a chip is probed. Drivers stand in packages of their
// own (ascend, nvidia, cdi, fake); what is true of all kinds is here: identities,
// health, the fair queue and the leases.
//
// # Identities
//
// A chip has up to four numbers, which real tools mix up and which are types of
// their own here: the card it sits on (CardID, the "NPU ID" of npu-smi, which may
// be sparse), its place on that card (ChipID), the number of its device node
// (LogicID) and the number that the board management uses (PhysicalID). None is
// ever computed from another.
//
// # Design
//
// Drivers (ascend, nvidia, cdi, fake) describe devices, their sandbox needs and their probes,
// and pass one conformance suite. Queue is a pure allocator: all or nothing, weighted
// fairness, ageing, reservations for large requests, and hard topology rules per server type.
// Keeper scans, probes and grants. Leases are in the journal.
//
// A chip is busy while something else uses it (use.go). Conclude reports what happened to a
// lease's chips (incident.go). After a failure, a program must pass on them, or they are
// quarantined (quarantine.go) until an admin or a reset (reset.go) brings them back. A
// vendor's fault code has an Action (codes.go). One sandbox at a time has a chip open, also where a
// probe needs a whole card (probing.go).
//
// An image gets the host's driver and uses its own toolkit. Driver libraries are mounted one
// by one in a directory of their own: a sandbox cannot run ldconfig, and a system directory on
// the search path would override the image's libraries.
//
// Each device is probed in a sandbox before its first lease and after every lease. The chips of
// an instance that holds them are read after each of its commands, and tested when it stops.
// The test program, which the code calls an exercise, first waits up to memoryReturn for the driver
// to free the last lease's memory. Memory that stays in use is attributed to a process outside
// Skerry, unless the vendor's tool still lists a process of that lease.
package npu
