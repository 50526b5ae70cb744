// Package monitor is a group with no code of its own.
// Its packages serve the web console and metrics. They are optional: no work depends on them.
package monitor
