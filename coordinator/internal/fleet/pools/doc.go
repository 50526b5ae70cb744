// Package pools runs work on pilots, which are runners that a provisioner starts as
// batch jobs. It queues requests on storage runners, moves workspaces to pilots and
// back, and removes pilots that have left. It uses the same queue for visits between permanent runners.
//
// # Design
//
// A workspace of a pool has a home, which is a storage runner. It moves only between its home
// and a pilot, so the home has everything that a pilot starts with.
//
// Held executions. The home journals every request, with its id and idempotency key, before
// any pilot sees it. Requests are therefore not stored in Raft, and the home keeps the
// idempotency key even if the pilot is lost. The leader mirrors the unfinished ones in memory.
//
// At most once. The home records the pilot before the leader sends the request. After a
// failure, the leader asks that pilot, and only "not found" returns the request to the queue.
//
// Plan. In the scheduler's order, a pure function gives each workspace's next request a pilot with room, or packs it
// onto pilots that a pool could start. Their number is the demand. An ordered request stays
// held until its turn. A new leader counts an execution on its pilot before it has verified it, and takes a
// pilot with unknown commands for full until it has read all storage runners.
//
// Instances. The queue of starts says which of them want a pilot, and how many wait. Each plan reads that.
//
// Projects. A pool's projects are one check of the plan, so other projects create no demand.
// Calls that reach a pilot without a plan pass routing.CheckProject. Only the leader enforces
// them, so they need a command version that keeps older coordinators out.
//
// Groups. One command records all pilots of a job, and the end of one makes all leave. The
// plan sends a gang's rank 0 to a group with room and counts it on one pilot per rank. A gang
// that finds none gets vacancies for a whole job or nothing, so two cannot hold half each. In
// a full pool, later requests get neither the vacancies nor the pilots that it waits for. A
// leaving pilot stays until its group's gangs have ended.
//
// Idle. A tool worker reports whether it has work in the response that keeps it alive. A pilot
// adds the busy ones to its load.
//
// Records. The leader copies each finished execution and its log to the home, which then
// reports the completion. Usage is counted on the pilot.
//
// Visits. A permanent runner holds a command that it cannot start now, and each command of a workspace
// that is away, so it has all keys and records. The visitor offers a workspace's next command to the
// scheduler, with the runners that it could use (choices.go and terms.go). A grant is used in one job: move, then
// send. The files are copied before that, outside the gate. The home accepts a command that it holds
// in one transaction, so it needs no record of the sending. An idle workspace returns after a short
// time, because persistent homes, stopped instances and tool workers stay at home. The branch that a
// visit leaves is marked as a copy: it shortens the next visit, and copies.go erases it.
// A command's image is brought to its runner before that job too, while the command still waits (images.go).
// The steps of environment changes are not held, and steps.go copies their records home.
// A runner's last copy is erased with its executions, so the home first gets those that it lacks (copyrecords.go).
//
// Any command that starts keeps its workspace on that runner. So an overdue command that needs a move holds the workspace's
// later ones back (precedence.go), and an idle visit ends before a command that may run for long without chips (homecoming.go).
// A runner's refusal is final only if the workspace causes it, or if no other runner is left (misfits.go).
//
// The home's disk. The snapshots of a visit go home, so the home admits each command that starts elsewhere (homespace.go).
// It also stops a copy that would crowd out its other agents. The workspace then stays away until it is smaller.
//
// No growth. A pilot's branch is erased after the move, and the home's when the workspace
// returns; until then it is the first replica. One command removes a pilot's runner,
// certificate holder, join token and branches. Pilot names are random and reserved, so an old
// certificate needs no deny record.
//
// Handover. A pilot that leaves accepts no new work, and lets its work continue until
// pilot.handover before its allocation ends. It then cancels that work and copies what remains
// to the home. A pilot without a time limit stops its instances as soon as it leaves.
// Little remains to copy, because commits, artifacts and finished executions are copied as
// they occur. The leader then removes the pilot, and its daemon exits with status 0.
//
// Failures of visits. Without a leader, running commands continue and held ones wait. While the home
// is down, a visiting workspace can be read and written, but starts no command. Commits are copied
// home as they occur, so the workspace survives the removal of the visited runner. While the home is
// not connected, and after its removal, calls find an execution by asking the agent's other runners, and the
// visited runner's report of its end counts. Commands that had not started are lost with a removed home.
// The same holds for the ids of a home that has returned without its data (unlisted.go). If the visited runner
// returns without its data, the state sends the workspace home, and records that runner's copy as a lost branch.
//
// Drains. A drain waits for its runner's visitors, which leave when they are idle, and for the held commands
// that have not started, because they need the home to start. Its deadline cancels only the held commands that
// no other runner could run. A migration makes the visited runner the home, so that no command is interrupted.
package pools
