// Package cas is Skerry's content-addressed store: durable objects named by
// the SHA-256 of their content, directory trees built from them, and named
// heads that point at commits.
//
// The write path is Snapshot (walk a directory, store what is new, answer a
// tree digest) followed by Commit (make it durable and move a head). The read
// path never looks at the live directory: ReadDir, Lookup, OpenFile, Walk and
// Diff see committed objects only.
//
// The bytes on disk are described in docs/develop/cas-format.md. Packs are the truth;
// every index can be rebuilt from them.
//
// # Trust
//
// The directories that Snapshot walks are hostile: their names, links and
// types may change during the walk. The store's own directory is not. Objects
// are verified against their digest each time they are read.
//
// # Design
//
// Digests are SHA-256: hosts have instructions for it, and sha256sum, OCI and REAPI agree on
// it.
//
// Objects are in append-only packs, and every index can be rebuilt from them. Files of 2 MiB
// or more are chunked with FastCDC 2020, using REAPI's parameters. zstd is used where it saves
// 10%, except on small directories.
//
// zstd costs more than the rest of a write, so DeferCompression lets bulk writes skip it. They
// are ordinary raw records, as durable as any. Compress later moves them as garbage collection
// moves records, so the format and recovery are the same. Small writes are compressed
// immediately, because a few bytes do not justify rewriting a pack. So are writes that would
// only wait for the disk.
//
// A snapshot's digest is that of its root directory, so equal trees have equal digests.
// Separate commit objects hold the lineage.
//
// A snapshot examines only the files with a reported change, and all of them when events may
// be missing. Every inode is watched, before its status is read, because a directory gets no
// event for a write through a hard link elsewhere.
//
// Only events can tell a rename from a write whose mtime was reset. A large file is not reread
// after a rename if it has had no other event and nobody has it open for writing. A read
// lease shows the latter. It is taken before the events are read, because the kernel queues a
// writer's close event before that writer's descriptor stops blocking leases.
//
// Packs share no extents with workspaces: chunks are not aligned to blocks, so that needs
// another format. Scratch files go to the persistent home instead.
//
// Where a write through a mapping changes no timestamp (tmpfs), the stat cache is trusted only
// for a file that was watched and had no event.
//
// A daemon that is not root opens its own closed files for the duration of a walk, so that
// snapshots are complete. What a snapshot still omits is the detail of a ready workspace,
// which blocks moves without new Raft state.
//
// The walk is parallel, with a stat cache and Git's rule for racy timestamps. A file that
// keeps changing is marked unstable. Special files are recorded, never opened. The walk opens
// one name at a time by descriptor, follows no link, crosses no mount, and checks each name's
// status before and after opening it. On a network file system without O_TMPFILE, the file
// system's clock is unknown, so the stat cache is not trusted.
//
// Heads, pins and leases are in bbolt, with added checksums. The file is checked before bbolt
// maps it, because bbolt panics on damaged pages where nothing can recover.
//
// Garbage collection measures age in packs and collections, never by a clock. Long operations
// hold a session, and a deduplication hit counts as a use. History is limited in length, and
// pruned below min_snapshots only on request. Only packs that existed at the previous collection,
// and that no open session can have written to, are collected. The metadata objects in newer packs
// count as roots.
//
// If a mapped index run becomes unreadable, the store fails until it is reopened, which rebuilds
// the run. Reporting "not found" could make garbage collection remove live data.
//
// An indexed directory is not necessarily complete, because a file can have the same bytes. A
// pull skips a subtree unchecked only below a head, pin or lease.
//
// A restore compares a snapshot of the directory with the wanted tree, stages the differing
// entries durably, saves a plan and renames them in. After an error or a crash, renames undo
// the plan. It never hard-links from elsewhere into a writable tree.
package cas
