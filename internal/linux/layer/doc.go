// Package layer unpacks images and manages the writable roots of instances. It imports only
// the standard library and x/sys, because runnerd-shim links it.
//
// runnerd-shim layer does all work on a layer's files, chrooted into it. It reads other layers
// one name at a time and follows no link. A root daemon's helper stays in the host's user
// namespace, because whiteouts need that before Linux 5.8. The daemon itself only measures and
// deletes small trees; see smallWalk.
//
// An instance's snapshot compares the merged root with the merged image and lists every
// deletion. Renamed and opaque directories then mean the same to all three methods. The 17th
// snapshot in a chain replaces the 16 below it.
//
// Layers share content through a Pool, as reflinks or as stubs that the overlay redirects. Each
// file is its own inode, with its own owner and time. Hard links are not used: equal files seldom
// have equal times, and cron and gzip refuse a file with several links.
//
// An Outline predicts the result of unpacking, for an image that is loaded on demand. It refuses each
// entry whose result would depend on the kernel's path lookup or on the file system.
package layer
