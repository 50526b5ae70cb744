// Package slurmjob is a pilot's view of its Slurm job.
//
// # Design
//
// Slurm owns a job's end. It sends its warning signal once, and by default nothing to a batch
// script when a limit changes or a grace time starts. The pilot therefore polls, and asks
// again before it acts on a deadline, which may have passed during a suspension.
//
// With proctrack/linuxproc or proctrack/cgroup, Slurm's SIGTERM also ends supervisors and
// commands, possibly before the daemon gets it. A pilot therefore waits up to 2 s before it
// records such an end, and records a cancellation if its allocation ends meanwhile. linuxproc signals
// children before their parents, so a script can even exit with 0. After the SIGCONT that precedes
// SIGTERM, every end therefore waits. A job that was only resumed loses 4 s at most.
//
// Slurm signals all processes of a step, so a job of several nodes is warned with SIGWINCH,
// which commands survive. srun never kills a pilot because another has exited. The task leaves
// a file instead, and the provisioner ends the group, with a handover.
package slurmjob
