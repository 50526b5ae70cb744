// Package supervisor runs one sandboxed execution that outlives the daemon. Three
// processes take part, and each has its own package:
//
//	supervisor            the daemon: Start, Attach and the Handle that they return
//	internal/shim         one per execution, on the host
//	internal/sandboxinit  pid 1 inside the sandbox, beside the untrusted command
//
// They share the messages in internal/wire and the process handling in internal/proc.
// The daemon and the shim also share internal/execdir and internal/execlog, so the
// daemon needs no connection to a shim that has ended. Only exports.go refers to the
// code of the other two processes.
//
// The shim starts the sandbox, or waits for its init to connect (LaunchConnect). A Pool
// starts shim and init ahead of time, in a directory that the shim renames to the
// execution's when it receives a command.
//
// These packages depend only on the standard library and golang.org/x/sys, because every
// execution pays for the shim's start-up time and memory.
//
// # Design
//
// The runner keeps two supervisors started ahead of time.
//
// The daemon finds a supervisor by boot id, PID, start time and a socket. Processes are killed
// by pidfd or cgroup; before Linux 5.3, by PID after a check of the start time.
//
// After a command, the runner prepares the workspace's next sandbox. Its supervisor accepts a
// command by renaming its directory to the execution's. That fails if recovery has written
// there, so nothing runs twice.
//
// A prepared sandbox has no network policy or credential. It mounts an empty directory, which
// takes over the content and name of the execution's gateway directory, and its supervisor
// reads the secrets when the command arrives.
package supervisor
