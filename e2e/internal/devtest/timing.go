package devtest

import (
	"slices"
	"time"
)

func Middle(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}
