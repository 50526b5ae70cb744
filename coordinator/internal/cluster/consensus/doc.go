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
//
// On a full disk, an append to the log fails immediately. Two writes are instead repeated until
// they succeed, because the library cannot recover from their failure: a new term, and the
// replacement of entries that conflict with the leader's. The member does not vote meanwhile.
//
// A restore is acknowledged when a majority has the snapshot. A leader that loses contact before
// then exits with ErrRestoreCut. If the others have continued without the restore, each member
// that has the snapshot exits with ErrDiverged.
//
// Elections and timeouts need no synchronized clocks. Timers, timestamps and the expiry of tokens
// and certificates use the leader's clock. If that clock jumps, a timer fires early or late, but
// only once.
package consensus
