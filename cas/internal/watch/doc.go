// Package watch reports which groups of inodes have changed.
//
// It watches files as well as directories. A directory gets no event when one of
// its files is written through a hard link elsewhere, and that link may be gone
// before anyone looks.
//
// Writes through mmap or asynchronous I/O have no event of their own. They are
// reported when the last descriptor or mapping of the open file is released.
package watch
