// Package mcp offers Skerry to agents as a Model Context Protocol server: the
// tools that they know by name, as a client of the API. It holds no state of
// its own; what it names (executions, cursors, snapshots) outlives the session.
//
// # Design
//
// An MCP tool is a client of the API. The coordinator checks its arguments and the token's
// policy; skerry mcp forwards any call that needs those checks. Tools that parse documents,
// reach the network or call a model are in runnerd-tools, so the daemons do not link their
// libraries.
//
// Work outlasts its call, and a repeated call finds it by a hash of the tool and its
// arguments. Models send no idempotency keys, and some profiles have no tool that takes an id.
//
// A tool returns its whole result. One step after every tool stores and shortens long text, so
// no tool can flood a model.
//
// Hints and remedies are clauses that each stand alone. The runner writes them for an agent
// with every tool, and the MCP adapter drops those that the caller cannot follow.
//
// Restricted git runs with RLIMIT_NPROC 0. Overriding its configuration would miss new keys
// and race with writes.
//
// The default instance applies in the MCP adapter, not in the coordinator's defaults, because
// git and other tools run commands of their own in the workspace. The adapter reads it for
// each call, and fails the call if it cannot.
//
// The file tools use the workspace's text, glob and search code on an instance's bytes. This
// can run in a coordinator, so each read has a time limit, and images are not downscaled.
//
// A shortened result shows its head and tail, and names the call that reads the rest. That
// continuation may repeat bytes if a command wrote both streams concurrently, but it skips none. Reads
// of a stored result are never refused; a model that reads much or repeatedly gets advice instead.
//
// Over HTTP the server has no sessions, so clients keep working after a leader change. A cancellation
// there looks like a broken connection, and therefore stops nothing. Over stdio, a cancellation stops
// a command only in its first 30 seconds, because a client's timeout looks the same.
package mcp
