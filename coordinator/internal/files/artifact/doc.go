// Package artifact records artifact versions and manages their copies on runners.
//
// # Design
//
// The state holds the records. The content is a pinned one-file tree, so the snapshot
// machinery reads and copies it. A second copy goes to the runner with the workspace's
// replica, if there is one.
//
// The runner pins first and the version is recorded second, so no record lacks content. The
// leader removes orphaned pins when a runner connects and every 10 minutes. It lists the pins,
// confirms its leadership, reads the declarations in flight, and then reads the state. A pin
// in neither can never be recorded, and no clock is needed to know that. Pins older than the
// cluster are kept for later restores. The same pass corrects the recorded copies.
//
// A skill is an artifact under a name that callers cannot declare or see, so it reuses pins,
// copies and quotas.
//
// A version's recipe is a second record in the table of versions, with its own pin. It is
// therefore copied, repaired and drained like a version, and can be released without one. It is
// charged for the files in which it differs from an earlier recipe of the same workspace.
package artifact
