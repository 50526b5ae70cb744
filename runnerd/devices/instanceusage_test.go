package devices

import (
	"math"
	"testing"
	"time"

	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The keeper takes a lease's end time first and commits it later. A report can come between the two.
func TestReportCountsNothingAfterALeasesEnd(t *testing.T) {
	d, j := open(t, t.TempDir())
	defer func() { d.Close(); _ = j.Close() }()
	began := time.Now().Add(-time.Hour)
	g := npu.Grant{Request: npu.Request{ID: "in_1/1", Agent: "anna"}, Devices: make([]npu.Device, 2), At: began}
	if err := d.ledger.Begin(t.Context(), g); err != nil {
		t.Fatal(err)
	}
	var cursor *skerryv1.UsageCursor
	var reported float64
	report := func() {
		res := &skerryv1.ReportUsageResponse{Cursor: &skerryv1.UsageCursor{Running: map[string]*skerryv1.UsageMark{}}}
		if err := d.ReportInstanceUsage(t.Context(), cursor, res); err != nil {
			t.Fatal(err)
		}
		cursor = res.Cursor
		for _, row := range res.Rows {
			reported += row.Used.DeviceHours * 3600
		}
	}
	report()
	if err := d.ledger.End(t.Context(), g.Request.ID, began.Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	report()
	leased, err := d.Usage(t.Context(), "anna", began, began.Add(24*time.Hour))
	if err != nil || len(leased) != 1 || math.Abs(leased[0].Seconds-reported) > 1e-6 {
		t.Errorf("reported %v s, but the leases are %+v, %v", reported, leased, err)
	}
}
