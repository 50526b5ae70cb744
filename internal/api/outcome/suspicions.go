package outcome

import (
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Suspicions describes each of them with its cause, or returns "".
func Suspicions(all []*skerryv1.Suspicion) string {
	var parts []string
	for _, s := range all {
		text := s.Cause + ": " + s.Detail
		if s.Deadline {
			text += ", which may have cut it off"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}
