package slurm

import (
	"strings"
	"time"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/units"
)

var minutes = lazyre.New(`^(\d+)(?::(\d+))?$`)

// ParseTime accepts the formats of sbatch --time, in which 30 and 30:00 are 30
// minutes, and durations such as 4h.
func ParseTime(text string) (time.Duration, error) {
	return units.ParseDuration(minutes.ReplaceAllString(strings.TrimSpace(text), "${1}m0${2}s"))
}
