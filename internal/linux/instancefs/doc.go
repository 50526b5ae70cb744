// Package instancefs reads and writes an instance's files. It runs inside the instance, as
// "runnerd-shim files REQUEST", so that no path resolves in the daemon. It needs only the
// standard library and x/sys. Requests must stay compatible, because an instance keeps the
// program that it started with.
//
// A file watch is a detached process in the instance, with an abstract socket that admits only
// root and its own user. No daemon keeps state for it. It reports the rename that completes an
// upload as a write.
//
// A search asks runnerd-shim files for one directory or a few pieces of files at a time, so
// the pattern, the glob and the decoding stay out of the shim.
package instancefs
