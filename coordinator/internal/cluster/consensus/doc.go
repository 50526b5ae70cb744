// Package consensus runs Raft: the log, snapshots, transport and leadership.
//
// # Design
//
// The library is hashicorp/raft, with pre-vote and batching. It stays at v1.7.3, since v1.8.0
// does not resolve with raft-boltdb/v2.
//
// For linearizable reads, the leader sends its own heartbeat for each batch of calls. The
// library's VerifyLeader counts non-voters and earlier heartbeats, which proves nothing after
// a process pause.
//
// While its disk stalls, a leader withholds heartbeats. The library's leadership transfer
// needs the loop that the disk blocks.
//
// Append pipelining is off, because the library can deadlock when a follower rejects an
// append.
package consensus
