// Package sudo changes users in an instance where the image's own programs cannot: it has no
// sudo, or the instance has one id. The programs are runnerd-shim under other names.
//
// The package needs only the standard library and x/sys.
//
// Where the image has no sudo, the shim is one. Its set-uid file is an ELF header that names
// the shim as its loader, because a copy per instance would take megabytes.
//
// In an instance with one id, another user is a nested user namespace in which that id has the
// user's number. Init keeps one for each user. The shim makes one as sudo, su or gosu, because
// a filter cannot turn setuid into that.
package sudo
