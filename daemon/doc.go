// Package daemon has what the mains of all daemons do alike: metrics, health,
// reloading, systemd's watchdog and diagnostics.
//
// The watchdog's probe fails only by hanging. A restart does not fix an error such as a full
// disk or a lost quorum.
package daemon
