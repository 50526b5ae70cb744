// Package outage lets a supervisor stand in for the daemon, and records the requests of its sandbox
// that fail because the daemon is down (I12).
//
// # Design
//
// The daemon keeps a connection to the supervisor, and passes it its listening sockets. When that
// connection ends, the supervisor answers the lookups that need no daemon, and holds all other
// requests. The next daemon takes those that still wait, so they succeed and nothing is recorded.
//
// A request has failed if its client leaves, if the supervisor refuses it after a while, or if the sandbox
// ends first. A request for a host that the policy denies would have failed anyway. A connection that
// was in use when the daemon stopped counts too. One that was idle is only a suspicion; Connections has the rule.
//
// A program can see its connection break, and exit, long before the daemon's connection to the supervisor
// ends, because the kernel closes a killed process's descriptors one by one. So:
//   - At the sandbox's end, the supervisor checks whether the daemon is exiting.
//   - The failure of open connections dates from the latest change of their Use. It does not change the
//     commands whose end the daemon has recorded.
//   - A daemon that stops in order tells the supervisor or records the failure before it closes a connection.
//
// A resolver sends nothing when it gives up, but closes its socket. The sandbox's table of sockets shows that.
//
// The record is a file in the supervisor's directory, so it outlasts the sandbox.
package outage
