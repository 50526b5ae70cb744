// Package instances manages a runner's instances: long-lived sandboxes with their own writable
// root. Each is one supervised execution, which the launch hooks build like any other.
//
// Every change to an instance is an event for Instance.Apply, which asks package instancestate
// for the next record and runs the effects. The other parts own their state:
//
//	groups         members, addresses and names
//	volumes        scratch volumes, named volumes and copies
//	occupancy      admission by number and memory
//	layeruse       sizes and limits of writable layers
//	services       main processes and health checks; it calls this package and the engine
//	instancefiles  file calls
//	instancehost   the real sandboxes, layers and disk behind the interfaces of Config
//
// An instance's directory has "layer", its files, and "run", that of its latest supervisor.
// Nothing that a run has begun writes there after the run's end, because a deletion or the next start
// may then empty it.
//
// # Design
//
// An instance's record is in the runner's journal, and its id carries the runner's number, so
// the coordinator stores nothing unless it moves.
//
// An instance that joins another stops with it, because that one's supervisor and init serve the
// network, and its next start has a new namespace.
//
// Commands in instances take no slots: a server would hold one for ever, and a command that
// stops a runaway process must not wait behind it. The kernel shares the CPUs between the
// families' cgroups instead.
//
// Before a commit, the workspace's user gets back the files that the instance's users made.
// The change tracker names the directories to visit.
package instances
