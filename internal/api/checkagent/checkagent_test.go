package checkagent

import (
	"testing"

	"skerry.internal/internal/api/ending"
)

func TestProvoked(t *testing.T) {
	for _, c := range []struct {
		agent, cause string
		want         bool
	}{
		{NewName(), ending.Timeout, true},
		{NewName(), ending.Memory, true},
		{NewName(), ending.Requested, true},
		{NewName(), ending.Operator, true},
		{"check-0123456789ab", ending.Timeout, true}, // as released
		{NewName(), ending.DeviceFault, false},
		{NewName(), ending.Lost, false},
		{"check-results", ending.Timeout, false},
		{"check-12", ending.Timeout, false},
		{"0123456789ab", ending.Operator, false},
	} {
		if got := Provoked(c.agent, c.cause); got != c.want {
			t.Errorf("Provoked(%q, %q) = %v", c.agent, c.cause, got)
		}
	}
}
