package usagecsv

import (
	"encoding/csv"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestUsageCSVKeepsTextAsText(t *testing.T) {
	for name, want := range map[string]string{"ann": "ann", "=1+1": "'=1+1", "+a": "'+a", "-a": "'-a", "@a": "'@a", " =a": "' =a", "\t=a": "'\u00b7=a",
		"1e5": "'1e5", "3-1": "'3-1", `a,"=b`: `a,"=b`} {
		var out strings.Builder
		if err := Write(&out, &skerryv1.GetUsageResponse{Rows: []*skerryv1.UsageRow{{Project: name, Agent: name}}}); err != nil {
			t.Fatal(err)
		}
		if rows, err := csv.NewReader(strings.NewReader(out.String())).ReadAll(); err != nil || rows[1][2] != want || rows[1][3] != want {
			t.Errorf("%q: got %q, %v", name, rows, err)
		}
	}
}
