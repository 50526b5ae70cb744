// Package filecopy copies files and directories between a client's machine and a workspace,
// for the CLI and for the tools of its MCP server.
//
// # Design
//
// A Sync gets the workspace's manifest in one stream while it scans the local directory, compares
// content by SHA-256, and moves what differs as one archive. An interrupted one is simply repeated.
// A cache of local digests only saves reading.
//
// One rule (Options.decide) settles each difference, in both directions and for single files too. It
// compares both sides with the record of what these two places last had in common. Local files have no
// history, so Backups keeps what any download replaces or deletes. A copy records its intent
// before each change, so the record survives a kill.
//
// What a workspace sends is hostile, and so are the paths that a model names. Every access to local
// files goes through an os.Root, and a file appears under its name only when it is complete.
//
// The record of common versions belongs to one local directory and one path in one workspace. It is
// stored in skerry/sync in the user's cache directory. Creating, deleting or renaming a file counts as
// a change, as does changing its type. The executable bit is compared separately from the content.
//
// Local ignore rules are git's: .gitignore files up to the repository's root, info/exclude and the
// global ignore file. They never exclude a tracked file. In the workspace, only .gitignore files
// count.
//
// A sync keeps the source's times, because any other time can hide an outdated output from make. Times alone
// cannot tell a fixed source and a later, outdated output from an output and a later source, so planner.planTimes
// asks package makefile about the files that both sides have worked on.
package filecopy
