// Package launch turns commands, jobs, build steps and tool workers into sandboxes.
// There is one list of hooks, with one for each resource. A plan, made once from the
// kind of a launch, selects those that it gets.
//
// # Design
//
// A hook has only the phases that it needs: acquire, prepare, apply, complete, resume, release
// and sweep.
//
// A joined sandbox shares only the network namespace, which the supervisor verifies. The
// network policies must be equal, because the proxy listens there.
//
// A launch records whether its policy gave the host's network, so that a reload cannot widen a
// queued command. Init then scopes abstract sockets with Landlock, where the kernel can.
//
// A workspace's host owner is journaled and changes only while it is idle. Another UID reads a
// private environment through its builder's group.
package launch
