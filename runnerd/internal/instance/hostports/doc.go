// Package hostports connects instances to the ports of their clients' hosts.
//
//	instance -- veth -- listener -- Hub -- tunnel through the leader -- client -- its server
//
// # Design
//
// The supervisor holds the listeners, and the connections that arrive while the daemon is down (package
// outage). Claims are only in memory, because a client repeats them with each new tunnel.
//
// The rules:
//   - A port of an instance leads to at most one client, which is of the instance's agent.
//   - A client cannot take the port of another that has a tunnel.
//   - A claim lasts through the instance's runs, until its client replaces it or leaves.
//   - A connection waits while its port's client has no tunnel.
//   - A connection that fails for lack of a tunnel is recorded as a fault before its program sees that, unless the client has left.
package hostports
