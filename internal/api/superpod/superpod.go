// Package superpod has HCCL's rule for ranks on Ascend A3 servers: the servers of
// one SuperPoD must have consecutive ranks.
package superpod

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Of returns the SuperPoD of a rank. It is "" unless the rank is ready and has a rank table of version 1.2.
func Of(host *skerryv1.RankHost) string {
	if devices := host.GetDevices(); len(devices) > 0 {
		return devices[len(devices)-1].GetSuperPodId()
	}
	return ""
}

// Alternate reports whether a SuperPoD appears again after another one. It skips items whose SuperPoD is "".
func Alternate[T any](items []T, podOf func(T) string) bool {
	var runs []string
	for _, item := range items {
		switch pod := podOf(item); {
		case pod == "", len(runs) > 0 && runs[len(runs)-1] == pod:
		case slices.Contains(runs, pod):
			return true
		default:
			runs = append(runs, pod)
		}
	}
	return false
}
