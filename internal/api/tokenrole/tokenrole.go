// Package tokenrole names the roles of tokens that no RPC admits.
package tokenrole

// Metrics is the role of a Prometheus server. It can discover daemons and read their metrics.
const Metrics = "metrics"
