// Package loan reads the files of an incomplete image: from the store, or else from the runners that lend it.
//
// # Design
//
// A chunk is verified when it arrives, and again whenever it is read from the store. No pin keeps it
// until the image is complete. Garbage collection can therefore take what is no longer read, and a
// read needs no free space: a chunk that cannot be stored is served from memory.
//
// A round trip costs as much as 100 KB of data. A read therefore brings the small files around it in
// the archive, or the next chunks of a file that is read in order.
package loan
