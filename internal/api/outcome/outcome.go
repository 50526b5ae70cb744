// Package outcome has what the CLI, the console and the MCP tools have in common when
// they tell how an execution ended and how long it took. Each has its own wording.
package outcome

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Verdict returns the exit code after its label. Without an exit code it returns the
// details that are set.
func Verdict(v *skerryv1.Verdict, label string, details ...string) string {
	if v != nil && v.ExitCode != nil {
		return strings.TrimSuffix(fmt.Sprintf("%s %d, %s", label, *v.ExitCode, ending.Notice(v)), ", ")
	}
	return strings.Join(strings.Fields(strings.Join(details, " ")), " ")
}

// Span returns the time between two events, or until now if the second has not happened.
func Span(from, to *timestamppb.Timestamp) time.Duration {
	if to == nil {
		return time.Since(from.AsTime())
	}
	return to.AsTime().Sub(from.AsTime())
}
