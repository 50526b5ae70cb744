// Package lease is skerry-lease, with which a process in an instance runs a command on leased
// devices. The program is runnerd-shim under another name.
//
// # Design
//
// The caller sends a Request over a socket that only its instance has. The daemon submits an ordinary
// command with devices, whose program is the proxy. When that runs in its second sandbox, it
// connects too, and the daemon passes it the caller's connection. The caller then sends the proxy
// its arguments, variables and descriptors, and later its signals. The command therefore has the
// caller's own streams, continues without the daemon, and is killed when the connection ends.
// Last, the caller connects again for the verdict.
//
// The daemon believes the user in a request. The proxy starts as that user, and asks the kernel
// whether the caller is the same. That works for every way in which an instance maps its users.
//
// A request's key is its idempotency key, so the caller repeats it whenever a connection ends.
// It is also the secret by which the proxy gets the connection.
package lease
