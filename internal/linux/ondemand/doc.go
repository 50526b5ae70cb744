// Package ondemand has what the daemon, a supervisor and a file server share to run a sandbox from an
// image whose files are still on another runner.
//
// # Design
//
// The daemon writes an Index of the image's merged files. Each sandbox's supervisor starts a Server,
// which shows that index through FUSE and sends the daemon a Request for each read.
//
// A server and its mount belong to one sandbox. They therefore outlive the daemon (I2), end with the
// sandbox (I1), and show one image to one agent (I7). The server's Log says whose result a wait or a
// failure has affected (I12). The price is a page cache for each sandbox.
//
// The kernel wants /dev/fuse opened in the user namespace of the mount. The process that builds the
// sandbox therefore mounts, and sends the descriptor to the server, which stays outside.
//
// A server decodes what a sandbox's calls make the kernel send, so it has no privilege, and a seccomp
// filter that lets it open nothing. Its supervisor opens the connections and the unpacked files for it.
//
// A read takes this path. Once the image is complete, the server reads the unpacked layers instead.
//
//	sandbox -> overlay -> FUSE -> server -> images/reads.sock -> runnerd -> memory, store, other runners
//
// The server abandons a read only if the reading thread is being killed, because an error after any other
// signal would reach the program. The supervisor kills the server a second after the sandbox, which
// releases any reader that still waits.
package ondemand
