// Package tunnel carries many TCP connections in the frames of HostPortService. Runners and clients share it.
//
// # Design
//
// One tunnel serves all of a client's instances on a runner. A new connection therefore needs no call,
// and a coordinator passes on one message for all the frames that have gathered since the last.
// A message costs far more than a frame, so the small events of streams wait a few milliseconds for each other.
// Any other frame, such as the start of a response, is sent immediately, and takes them along.
//
// The libraries for multiplexing take a stream of bytes, and have no counterpart for Python's client.
//
// The rules:
//   - A connection delivers a prefix of the bytes that its peer has sent, in order.
//   - It delivers an end of file only after all of them, and only if the peer has sent one. Any other end is a reset.
//   - It buffers at most Window bytes, and delays no other connection while its reader stalls.
package tunnel
