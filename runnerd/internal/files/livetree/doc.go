// Package livetree reads a directory tree that untrusted processes are changing.
//
// Each system call gets one name relative to an open directory, never "..", and
// does not follow symlinks. Renames and symlink swaps therefore cannot lead out
// of the tree or to another name than the caller checked, even without openat2.
// Like a snapshot, it omits special files and other file systems.
//
// For a live read, the daemon resolves symlinks itself, checks the resolved path, and opens it
// one name at a time without following links.
package livetree
