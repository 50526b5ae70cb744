// Package tracing exports OpenTelemetry spans over OTLP/HTTP. It sets no global state,
// because skerry dev runs both daemons in one process.
//
// A runner derives an execution's spans from its recorded times when it ends, so the launch
// path and the supervisor have no tracing code.
package tracing
