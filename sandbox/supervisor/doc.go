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
package supervisor
