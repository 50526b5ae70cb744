// Package transfer copies files between the workspaces of runners: as the
// source it makes and keeps the tree that holds just what is to be copied and
// lets others read it; as the target it pulls that tree into the store and puts
// its files into a workspace, in batches that are committed one by one, so that
// each file has one true outcome whatever crashes when. It also pulls replicas.
//
// The target restores each batch as a small tree beside the workspace, renames the files into
// place and calls syncfs once. This preserves metadata like any restore and avoids an fsync
// per file. Entries that an idle target already has are completed first, and journaled in
// runs. See docs/develop/transfer-protocol.md.
//
// A sensitive file is copied only if the end of the path that makes it sensitive stays the
// same. A rename could expose a credential to the read tools, or create a git hook.
package transfer
