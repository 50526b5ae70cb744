// Package bindlinks keeps a container's symlinks from redirecting later bind mounts.
//
// # Design
//
// A container's link has the same owner as the user's own, so only its time distinguishes it. Listeners log
// the periods in which a container could write to a directory. A link below that directory is
// refused if its ctime is in such a period. No process can set a ctime, and a rename updates it.
//
// A container can also move a directory that has one of the user's links. A link is therefore refused
// too if a directory above it was changed later and in such a period, unless a bind has followed it at this path before.
//
// The logs belong to the Unix user, so they outlast the container and apply to all listeners. They are
// named by inode, so the directory can be renamed. They are read only if a source has a link.
package bindlinks
