package resources

import (
	"cmp"
	"time"

	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
)

// ParseGrace validates the option grace. Zero means the runner's default.
func ParseGrace(prefix, text string) (time.Duration, error) {
	grace, err := units.ParseDuration(cmp.Or(text, "0"))
	if err != nil || grace != 0 && grace < time.Second {
		return 0, problem.Invalid(prefix+"grace", "use a duration such as 60s or 5m", "%.64q is not a duration of at least 1s", text)
	}
	return grace, nil
}
