package instancerecord

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Unenforced describes each restriction that an instance's runner cannot fully enforce.
func Unenforced(in *skerryv1.Instance) (lines []string) {
	for field, instead := range in.GetUnenforced() {
		lines = append(lines, field+": "+instead)
	}
	slices.Sort(lines)
	return lines
}
