// Package execution runs commands: it accepts them durably, queues them
// in each workspace, starts a supervisor for each, and at the end commits the
// workspace and then the record. A restart of the daemon finds every one again.
//
// planOf turns a Launch into a live.Plan, and Engine.run follows it. A new kind of execution is a
// case there, with its own gate, starter or files.
//
// The exit file is not synced. After a power failure, the workspace may be torn, so a durable
// "exit 0" would be misleading. Each workspace's first ordered execution and all its
// concurrent ones become unknown instead.
//
// An execution waits for devices after its workspace and image, and before a slot, so it holds
// no shared resource while it waits for them. It keeps them while it waits for CPUs or memory.
package execution
