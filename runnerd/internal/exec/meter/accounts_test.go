package meter

import (
	"math"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAccountsCountOnceAndClose(t *testing.T) {
	var a Accounts
	var cursor *skerryv1.UsageCursor
	now := time.Now()
	check := func(lost bool, cpuHours, gibHours float64) {
		t.Helper()
		report := &skerryv1.ReportUsageResponse{Cursor: &skerryv1.UsageCursor{Running: map[string]*skerryv1.UsageMark{}}}
		a.Report(cursor, report, now)
		for _, row := range report.Rows {
			cpuHours, gibHours = cpuHours-row.Used.CpuHours, gibHours-row.Used.MemoryGibHours
		}
		if math.Abs(cpuHours)+math.Abs(gibHours) > 1e-6 {
			t.Errorf("%v CPU hours and %v GiB hours are missing", cpuHours, gibHours)
		}
		if !lost {
			cursor = report.Cursor
		}
	}
	a.AddCPU("ann", time.Hour)
	check(true, 1, 0)
	check(false, 1, 0)
	a.SetMemory(map[string]uint64{"ann": 2 << 30})
	now = a.byAgent["ann"].opened.Add(time.Hour)
	check(false, 0, 2)
	a.SetMemory(nil)
	check(true, 0, 0)
	a.AddCPU("ann", time.Hour/2) // a new account, to which the old mark does not apply
	check(false, 0.5, 0)
	if check(false, 0, 0); len(cursor.Running)+len(a.byAgent) > 0 {
		t.Errorf("an idle agent leaves %v", cursor)
	}
}
