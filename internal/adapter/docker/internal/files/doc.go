// Package files serves a container's archives, and stands in for its bind mounts with copies.
//
// # Design
//
// For each name, a bind records how it last looked on both sides, and a digest of its content. A side has
// changed a name if it differs from that side's record, so the two hosts' times are never compared.
// Without a change, a push costs a walk of the client's directory, and a pull costs one listing.
//
// A size and a time only say which files to read. The digest decides whether to replace one, so a copy
// that was cut off before its record was saved can be repeated. If both sides changed a file, the
// container's version gets the name, and the client's is renamed. A change wins over a deletion.
//
// Listings and content from a container are hostile. Every access to the client's files goes through
// an os.Root, and follows no link.
package files
