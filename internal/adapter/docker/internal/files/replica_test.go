package files

import (
	"fmt"
	"testing"

	"skerry.internal/internal/linux/bindcopy"
)

func TestRenameOverTheSameStamp(t *testing.T) {
	old := stamp{Type: bindcopy.File, Size: 1, Time: 1}
	recent := old
	recent.Recent = true
	for _, from := range []stamp{old, recent} {
		records := map[string]record{"from": {Client: from}, "to": {Client: old}}
		if got := fmt.Sprint(tree{"to": old}.compare(records, func(r record) stamp { return r.Client })); got != "[to] [from]" {
			t.Errorf("%+v: got %s", from, got)
		}
	}
}
