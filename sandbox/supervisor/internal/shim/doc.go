// Package shim is the process that supervises one execution. It runs on the host with the
// daemon's privileges, and outlives the daemon. It owns the output pipes, the log, the
// timeout and the cgroups, and writes the verdict once no process of the command is alive.
//
// Messages from the sandbox enter in control.go, which checks their sender. mode.go lists the
// ways to start a process.
//
// # Design
//
// Logs are raw bytes of both streams with timestamps, addressed by cursor. Retention keeps
// head and tail and counts the gap. On request, the supervisor stops reading the pipes while a
// follower is behind. Text views decode UTF-8 across chunks.
//
// Interactive input goes to the supervisor by offset, with at most 64 KiB buffered, so it also
// survives the daemon.
//
// Before the command starts, the supervisor stops mount propagation and makes every mount
// below a read-only bind read-only.
//
// An instance's supervisor also supervises its commands, each in an ordinary execution
// directory. A supervisor process per command would cost more than the command. Those
// commands wait without a thread, link to the instance's identity, and get a socket only if they
// last; see relayed. Their verdict is written first and then also sent, so that a daemon that
// dies loses nothing.
//
// An instance's root is mounted in a namespace that only the sandbox's host command is in. It
// ends with the sandbox, and the host's mount table, which every launch copies, does not grow.
// A command with devices starts its sandbox from that namespace.
//
// The host command looks up no path in an image, because it follows links while the host's
// root is mounted. It builds the mounts in an empty directory. A first process then moves them
// into the image, drops its capabilities, loads the filter and becomes init.
package shim
