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
package provision
