// Package bubblewrap translates OCI runtime-spec documents to bubblewrap
// command lines. It refuses what bubblewrap can't express: a translation is
// exactly as strong as the document, or there is none.
//
// bubblewrap's options are probed. Where one is missing, the supervisor or init gives the same
// guarantee.
//
// bubblewrap always sets no_new_privs, so runnerd-shim isolate makes the namespaces and mounts
// of a writable root instead, from the same spec.
//
// Without --size and --perms (before 0.7), the supervisor sets the size and mode of each tmpfs. Without
// --disable-userns (before 0.8), the seccomp filter alone blocks new user namespaces. Without --bind-fd
// (before 0.10), init compares each mount with the source that the supervisor opened. If bubblewrap leaves
// the capability bounding set filled, init empties it for the command.
package bubblewrap
