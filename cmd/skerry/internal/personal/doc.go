// Package personal starts and stops one user's cluster, for skerry up and skerry down.
//
// # Design
//
// The cluster is a directory with the ordinary daemons' configuration and data. Nothing supervises
// them. Up compares the directory with what runs, and starts what is missing or was configured
// differently, so one sequence creates, resumes, moves, changes and upgrades a cluster.
//
// The YAML files are the only record of the settings. A flag edits keys in them, and a change is
// written only after the daemons and Slurm have accepted all of it. The keys with paths and
// addresses are set at each start.
//
// A daemon is found by the lock on its data directory, which all hosts see. The file
// coordinators.json has the current address, for clients and for pilots that outlive the daemons.
// It exists from Up until Down has ended all work.
package personal
