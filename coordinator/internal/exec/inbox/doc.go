// Package inbox delivers timers and finished executions to agents' inboxes.
//
// A completion waits one second for a caller to receive it before it is logged for the inbox.
// Logging every one would cost more than the execution. A leader change can duplicate a
// notice, but not drop it.
package inbox
