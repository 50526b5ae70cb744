// Package pilot runs a runner inside the job of a [Scheduler]. A parent process owns the scratch
// directory and everything that the job starts, and the daemon is its child.
//
// # Design
//
// runnerd pilot is a subreaper above the daemon, and kills what remains at the end. Not every
// site's process tracking finds supervisors.
package pilot
