// Package cleaners defends the data directory against programs that delete old files, such as tmpwatch,
// systemd-tmpfiles and find -delete.
//
// Protect keeps files from looking old. That cannot stop a cleaner that judges by the modification time
// alone, because sandboxes must see the times of their images. A Tree therefore notices deletions.
//
// A Tree's entries are counted at its first use. After that, inotify reports deletions, so a check is one
// system call for a tree of any size. A directory that cannot be watched is compared by its change time.
package cleaners
