// Package instances manages a runner's instances: long-lived sandboxes with their own writable
// root. Each is one supervised execution, which the launch hooks build like any other.
//
// An instance's directory has "layer", its files, and "run", that of its latest supervisor.
//
// # Design
//
// An instance's record is in the runner's journal, and its id carries the runner's number, so
// the coordinator stores nothing unless it moves.
//
// All instances of a runner share one range of ids, so an image is unpacked once. Namespaces
// separate them, and their directories are closed to other users. A root daemon also maps the
// agent's host user, as 65536, where the instance mounts its files. Its ids above that are not
// part of a layer's identity, so their number can change.
//
// A group has no record of its own: its members' records name its directory, which is beside
// theirs. The directory is named after the first member, so that its removal cannot disturb a new
// group with the same name. A scratch volume is measured with each member that mounts it. It counts
// against the limit of each that can write to it, and once for the agent.
//
// A named volume is the same kind of directory, which is also its only record. It is outside Dir,
// where an older daemon would remove it as an orphan.
//
// A copy of a client's files is a named volume that ends with its last instance. The layers' helper
// accesses it from outside, so it can be filled before it is mounted, and while it is mounted read-only.
//
// An instance that joins another stops with it, because that one's supervisor and init serve the
// network, and its next start has a new namespace.
//
// File calls run runnerd-shim files as a command of the instance. The daemon treats its output
// as hostile.
//
// A writable layer is measured after its instance's processes have run, which their CPU clocks
// show, and only while the free space changes. Idle instances therefore cost no CPU time. The
// runner's one meter and one brake use these sizes, as they use those of workspaces.
//
// Commands in instances take no slots: a server would hold one for ever, and a command that
// stops a runaway process must not wait behind it. The kernel shares the CPUs between the
// families' cgroups instead.
//
// A main process is an execution that is submitted once the sandbox serves commands. Its id is
// recorded before the sandbox exists, so the journal tells a later daemon whether to submit it.
// The supervisor sends its stop signal, stops the instance after it, and puts its exit code into
// the instance's verdict. None of that needs the daemon, or depends on when it was submitted.
// A held one gets its id from the resume that releases it, in the same write as that call's key.
// One with devices runs in a second sandbox, whose supervisor reports its end to the instance's.
//
// Before a commit, the workspace's user gets back the files that the instance's users made.
// The change tracker names the directories to visit.
package instances
