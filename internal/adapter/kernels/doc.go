// Package kernels runs code in Jupyter kernels in an instance. A small Python server holds them
// there, so the callers keep no state. It starts on demand, as the instance's default user.
//
// Kernels belong to a Python server in the instance, so no daemon or listener has their state.
// A command of its own starts it, because a cancellation ends a command's daemons. The E2B
// listener reaches it by port forwarding. MCP runs a client as a command, which gives each
// call an execution's record, log and cancellation.
package kernels
