package runners

import (
	"testing"
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
)

func TestManyRunnersGetLongerToReturn(t *testing.T) {
	for _, tt := range []struct {
		configured time.Duration
		runners    int
		want       time.Duration
	}{{2 * time.Second, 0, links.AttachTimeout}, {2 * time.Second, 10_000, links.AttachTimeout + 50*time.Second}, {time.Minute, 1000, 65 * time.Second}} {
		if got := returnGrace(tt.configured, tt.runners); got != tt.want {
			t.Errorf("%d runners, %s configured: %s, want %s", tt.runners, tt.configured, got, tt.want)
		}
	}
}

func TestVersionSkew(t *testing.T) {
	tests := []struct {
		own, runner string
		flagged     bool
		refused     bool
	}{
		{"1.4.0", "1.4.9", false, false}, {"v1.4.0", "1.3.0", false, false}, {"1.4.0", "v1.5.0-rc1", false, false},
		{"1.4.0", "1.2.0", true, false}, {"1.4.0", "1.6.0", true, false}, {"1.4.0", "2.4.0", true, true}, {"2.0.0", "1.9.0", true, true},
		{"0.0.0-dev", "3.0.0", false, false}, {"1.4.0", "d5edd8d", false, false}, {"", "1.0.0", false, false}, {"1.4.0", "0.0.0-dev", false, false},
		{"v1.4.0-12-gabc", "1.1.0", true, false},
	}
	for _, tt := range tests {
		if got := versionSkew(tt.own, tt.runner); (got != "") != tt.flagged {
			t.Errorf("%s and %s: %q", tt.own, tt.runner, got)
		}
		if err := refuseVersion(tt.own, tt.runner); (err != nil) != tt.refused {
			t.Errorf("%s and %s: %v", tt.own, tt.runner, err)
		}
	}
}
