// Package provision keeps pools of pilots at the size that their demand needs, by submitting
// and cancelling the jobs of a [Scheduler]. It is a client of the API.
//
// # Design
//
// The scaler is a pure function, and a provisioner loses only timers in a restart.
//
// The coordinator records a pilot before its job is submitted, and the job has the pilot's name.
// A provisioner that restarts, or gets no response from the scheduler, therefore finds the job
// again instead of submitting another.
//
// Listing jobs is costly for a site, so between two lists only the coordinator is asked for new demand.
//
// Jobs of several nodes are submitted before those of one. If the pool's maximum allows, a
// replacement is queued before a busy pilot reaches its time limit; jobs of several nodes get none.
// After a failure, the provisioner submits one job at a time, with growing pauses. It avoids the
// nodes on which jobs have failed to start, unless the job cannot run without them.
package provision
