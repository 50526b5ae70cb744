// Package fit tests whether work fits a runner, and orders the runners that it fits.
//
// As in Nomad's scheduler, each requirement is one Check, and each kind of work has a List of
// them. To add a requirement, declare it in checks.go and name it in lists.go.
//
// Package placement exports Runner, Request and their parts, so new facts belong in Host and Work.
package fit
