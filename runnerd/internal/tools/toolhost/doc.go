// Package toolhost runs tool workers: resident sandboxes of runnerd-tools, one for each
// workspace and service.
//
// The daemon keeps a request to a worker open while it is in use. A worker exits when
// it has no open request and no background work, so only a busy one outlives the daemon.
//
// runnerd-tools runs as an execution in the workspace, or as a worker: a supervised sandbox
// for one agent and one service, with only that service's keys and hosts.
//
// The daemon holds a request to a worker open. A worker exits without one unless it has
// background work, so only busy workers outlive the daemon.
//
// A worker has a command's default limits, but takes no execution slot. Its files are in
// data_dir/workers, outside quotas and snapshots. A starting daemon deletes the files of workers that
// were unused for 30 days.
package toolhost
