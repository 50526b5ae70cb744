// Package hostbind is how a Unix user allows a runner to mount that user's directories.
//
// # Design
//
// A token alone opens no host path. The Docker listener writes a Grant, and its request only names
// that file. The file's owner is the proof of identity, which needs no connection between the two hosts.
//
// A runner reads grants only from two fixed directories, because an agent can have files created
// as the user elsewhere: in a workspace, a volume or an earlier bind. No bind shows those directories.
//
// Nothing is written to a bound directory, which may be read-only. Its Identity shows whether the
// runner has the same one.
package hostbind
