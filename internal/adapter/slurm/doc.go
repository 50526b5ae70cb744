// Package slurm is the provisioner. It keeps pools of pilots at the size that their demand
// needs, by submitting and cancelling batch jobs. It is a client of the API.
//
// The coordinator records a pilot before its job is submitted, and the job has the
// pilot's name. A provisioner that restarts, or gets no response from sbatch, therefore
// finds the job again instead of submitting another.
//
// # Design
//
// The Slurm provisioner is a client of the API. Its scaler is a pure function, and it loses
// only timers in a restart.
//
// A pilot is recorded before sbatch runs, and its job has its name. A lost response or a
// restart therefore cannot cause a duplicate.
//
// The join token is passed in a file, because Slurm shows scripts and stores environments.
// Slurm's commands get an allowlist of variables.
//
// A pilot's script on disk records the configuration that it was submitted with. A queued job
// with a different script is outdated.
//
// squeue is costly for a site, so between its calls only the coordinator is asked for new demand.
// Inside an allocation, a Step stands in for Slurm, and the same manager follows its pilots.
package slurm
