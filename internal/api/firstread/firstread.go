// Package firstread marks the reads of an agent that has no workspace yet.
//
// A runner responds to such a read as it would for a new workspace, and stores nothing. The agent's
// first command or write can then place the workspace where its needs are met.
package firstread

import "net/http"

const (
	// Level is the API level from which a runner knows the mark.
	Level  = 9
	header = "Skerry-First-Read"
)

// Mark marks a call that only reads.
func Mark(h http.Header) { h.Set(header, "1") }

// Marked reports whether the coordinator has marked a call.
func Marked(h http.Header) bool { return h.Get(header) != "" }
