package usage

import (
	"testing"
	"time"
)

func TestPeriodsAreCalendarPeriodsInUTC(t *testing.T) {
	sunday := time.Date(2026, 3, 2, 1, 0, 0, 0, time.FixedZone("", 8*3600))
	for period, want := range map[string]string{"day": "2026-03-01 2026-03-02", "week": "2026-02-23 2026-03-02", "month": "2026-03-01 2026-04-01"} {
		if start, end := periodOf(period, sunday); dayOf(start)+" "+dayOf(end) != want {
			t.Errorf("%s: %v to %v", period, start, end)
		}
	}
}
