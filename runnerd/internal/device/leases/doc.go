// Package leases is the daemon's side of skerry-lease; see package lease for the protocol.
//
// Everything that arrives on an instance's socket is untrusted. The socket alone says which instance
// asks. The daemon reads one message of limited size from a connection, accepts no descriptor,
// and limits each instance's connections and its rate of leases.
//
// The package stores nothing. A lease is an execution, so a later daemon finds it by its key, and
// counts an instance's devices from its executions. The coordinator admits each lease for the token
// that granted them, so a revocation or a quota applies as it does to a call from outside.
//
// A restart of the daemon interrupts neither a caller's wait nor its command. The caller exits only
// when the daemon is back, because only the daemon knows whether the result is valid.
package leases
