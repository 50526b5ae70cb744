package pools

import (
	"strings"
	"testing"

	"skerry.internal/coordinator/internal/fleet/fit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestACommandFromBeforeItsHomesUpgradeStaysThere(t *testing.T) {
	host := func(chips uint32, settings *skerryv1.SettingsReport) *fit.Host {
		return &fit.Host{Scheduling: &skerryv1.SchedulingReport{Chips: []*skerryv1.ChipGroup{{Count: chips}}, Settings: settings}}
	}
	reported := &skerryv1.SettingsReport{}
	scanning := host(0, reported)
	scanning.Scheduling.Scanning = true
	for name, c := range map[string]struct {
		home  *fit.Host
		stays bool
	}{
		"upgraded":      {host(1, reported), true},
		"not upgraded":  {host(1, nil), false},
		"without chips": {host(0, reported), false},
		"scanning":      {scanning, false},
	} {
		held := &skerryv1.Held{Npus: 1}
		work := fit.WorkOf(held, nil)
		work.Home = c.home
		why := likeness(held, work).Reject(host(1, reported), work).Message
		if (why != "") != c.stays || c.stays && !strings.Contains(why, "submit it again") {
			t.Errorf("%s: got %q", name, why)
		}
	}
}
