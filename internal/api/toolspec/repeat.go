package toolspec

import (
	"bytes"
	"encoding/json"
	"time"

	"skerry.internal/internal/format/decodelimit"
)

// A call that repeats an interrupted one gets the result of the work that it started.
const (
	// RepeatAfter is the age from which a call counts as interrupted although its request is
	// open, as some clients leave it after their timeout. Calls that begin closer together all run.
	RepeatAfter = 4 * time.Second
	// RepeatWithin is how long a result waits for the repeated call.
	RepeatWithin = time.Hour
)

// ProgressPrefix before a tool's name asks a worker for the state of the call with those arguments.
const ProgressPrefix = "progress:"

// Canonical returns arguments with sorted keys and without spaces, which a model may vary when it repeats a call.
func Canonical(arguments []byte) []byte {
	var value any
	d := json.NewDecoder(bytes.NewReader(arguments))
	if d.UseNumber(); decodelimit.Default.JSON(arguments) != nil || d.Decode(&value) != nil {
		return arguments
	}
	sorted, _ := json.Marshal(value) // it was JSON
	return sorted
}

// RepeatNote explains a result to the call that repeated another.
func RepeatNote(started time.Time) string {
	return "this is the result of the same call from " + started.UTC().Format(time.RFC3339) + ", which continued; nothing ran twice"
}
