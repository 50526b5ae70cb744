// Package slurm runs a pool's pilots as Slurm jobs, for package provision.
//
// # Design
//
// The join token is passed in a file, because Slurm shows scripts and stores environments.
// Slurm's commands get an allowlist of variables.
//
// A pilot's script on disk marks its job as one of this provisioner, and records the configuration
// that it was submitted with. A queued job with a different script is outdated.
//
// Inside an allocation, a Step stands in for Slurm's commands.
//
// A job gets the variables of a fresh login (--export=NONE). A profile that ends with "exec tcsh -l"
// leaves it without HOME, USER and LOGNAME, so the batch script sets those if they are missing.
package slurm
