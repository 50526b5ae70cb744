// Package environments gives envmgr what it needs of a runner: directories that
// are workspaces of their own kind, steps that are executions, and records in
// the journal.
//
// # Design
//
// A revision is a workspace that is written once. It reuses quotas, snapshots and recovery.
//
// Commands see a tree of hard links into a pool of files, which no sandbox ever mounts
// writable. The private copy passes to the next change with its stat cache. Unlike an overlay,
// this needs no privileges or kernel support.
//
// A change is acknowledged when the store has it, because every directory can be restored from
// there. The shared copy of a small change is written during the check. After a large change
// it is written in the background, and commands see the private copy, read-only. That interim
// tree is not synced, so a restarted daemon never mounts it. It passes to the next change only
// when no command can have it mounted. Its files never enter the pool, which holds only what
// the daemon wrote. Writing them takes about as long as storing them, even from raw packs.
//
// A conda tool's cache is inside the prefix, because hard links cannot cross mounts. The
// daemon moves it out before the commit, and caches its archives and removes it in the
// background.
//
// Only heads and revisions in use exist as directories; a rollback restores any other revision from
// the store. Under data_dir/environments, REVISION/tree is what commands see, .files is the pool,
// REVISION/build is the private copy for the next change, and .archives has downloaded packages by
// SHA-256. A change that finds no private copy first writes the whole prefix. That happens after a
// base, a lock, a rollback, a shipment or a failure that altered files, and while a command still uses
// the interim tree.
package environments
