package usage

import (
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOnlyPlainCleanupPassesAQuota(t *testing.T) {
	for command, want := range map[string]bool{"rm -rf 'my data' out/*.bin\n": true, "du -sh .": true, "rm a; make": false, "rm a\nmake": false,
		"ls > big": false, "rm $(make)": false, "rm `make`": false, "rm a && make": false, "rmx": false, "PATH=. rm a": false, "": false} {
		if got := freesSpace(&skerryv1.RunShellRequest{Command: command}); got != want {
			t.Errorf("%q: got %v", command, got)
		}
	}
	if freesSpace(&skerryv1.RunCommandRequest{Program: "rm", Options: &skerryv1.RunOptions{Env: map[string]string{"PATH": "."}}}) {
		t.Error("a variable can replace rm")
	}
}

func TestPeriodsAreCalendarPeriodsInUTC(t *testing.T) {
	sunday := time.Date(2026, 3, 2, 1, 0, 0, 0, time.FixedZone("", 8*3600))
	for period, want := range map[string]string{"day": "2026-03-01 2026-03-02", "week": "2026-02-23 2026-03-02", "month": "2026-03-01 2026-04-01"} {
		if start, end := periodOf(period, sunday); dayOf(start)+" "+dayOf(end) != want {
			t.Errorf("%s: %v to %v", period, start, end)
		}
	}
}
