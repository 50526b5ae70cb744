// Package bubblewrap translates OCI runtime-spec documents to bubblewrap
// command lines. It refuses what bubblewrap can't express: a translation is
// exactly as strong as the document, or there is none.
//
// bubblewrap's options are probed. Where one is missing, the supervisor or init gives the same
// guarantee.
//
// bubblewrap always sets no_new_privs, so runnerd-shim isolate makes the namespaces and mounts
// of a writable root instead, from the same spec.
package bubblewrap
