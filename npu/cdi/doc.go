// Package cdi finds devices that vendors describe in specs of the Container Device
// Interface, as files in /etc/cdi and /var/run/cdi: for all kinds of accelerators
// that have no driver of their own here.
//
// A spec says what a container runtime must change in a container. Sandboxes can
// have device nodes, read-only mounts and variables. A device that needs more, such
// as a hook that would have to run as root, is listed with a fault that says so.
//
// Vendors list the same hardware by several names, and all of it together as
// "all". Each piece is offered once: of the devices of a kind, those whose nodes no
// other has a part of, by the first of their names.
//
// Two hooks are emulated. For update-ldcache, the mounted libraries appear under their SONAMEs in
// /.skerry/lib. For create-symlinks, an image gets the link's target mounted at the link's path.
package cdi
