// Package files serves a container's archives, and copies the bind mounts that a runner cannot mount.
//
// # Design
//
// A volume has the client's files under their absolute paths, and a container mounts parts of it. Binds
// whose sources overlap get the same volume. Each runner has its own replica of a volume.
//
// For each name, a replica records how it last looked on both sides, and a digest of its content. A side
// has changed a name if it differs from that side's record, so the two hosts' times are never compared.
// Stamps only say which files to read. The digest decides whether to replace one, so a transfer that
// was cut off before its record was saved can be repeated.
//
// A container with a writable bind is a writer from its start until its last pull. Only what a writer
// mounts is pulled. Everywhere else, a push makes the replica equal to the client's files.
//
// A pull plans all binds, stages all content durably, and only then adds, replaces and deletes, in that
// order. If both sides changed a file, it fails while planning. A change wins over a deletion.
//
// Listings and content from a container are hostile. Every access to the client's files goes through
// an os.Root, and follows no link.
package files
