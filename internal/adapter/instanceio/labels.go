package instanceio

import (
	"cmp"
	"maps"
	"slices"

	"skerry.internal/internal/api/ending"
)

const (
	// The API's limits.
	maxLabels, maxLabelKey, maxLabelValue = 64, 128, 1024
	// maxOptionalBytes keeps an instance's record small.
	maxOptionalBytes = 8 << 10
)

// FitLabels returns the required labels, and as many of the optional ones as fit, shortest first.
func FitLabels(required, optional map[string]string) map[string]string {
	all, left := map[string]string{}, maxOptionalBytes
	maps.Copy(all, required)
	size := func(key string) int { return len(key) + len(optional[key]) }
	for _, key := range slices.SortedFunc(maps.Keys(optional), func(a, b string) int { return cmp.Or(size(a)-size(b), cmp.Compare(a, b)) }) {
		_, taken := all[key]
		if taken || key == "" || len(key) > maxLabelKey || len(optional[key]) > maxLabelValue {
			continue
		}
		if len(all) >= maxLabels || size(key) > left {
			break
		}
		all[key] = optional[key]
		left -= size(key)
	}
	return all
}

// RunLabels returns the labels of a wrapped command's instances. run may be empty.
func RunLabels(run string) map[string]string {
	if run == "" {
		return nil
	}
	return map[string]string{ending.LabelRun: run}
}
