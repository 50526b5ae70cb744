package fit

import (
	"testing"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestWhatARepairCanBringBack(t *testing.T) {
	chips := func(count uint32) []*skerryv1.ChipGroup {
		if count == 0 {
			return nil
		}
		return []*skerryv1.ChipGroup{{Kind: "ascend", Count: count}}
	}
	for name, c := range map[string]struct {
		present, missing uint32
		invalid          bool
		need             *skerryv1.Held
		want             bool
	}{
		"nothing is lacking":                 {2, 0, false, &skerryv1.Held{Npus: 2}, true},
		"a chip is missing":                  {1, 1, false, &skerryv1.Held{Npus: 2}, true},
		"it never had so many":               {1, 1, false, &skerryv1.Held{Npus: 3}, false},
		"it never had that kind":             {0, 2, false, &skerryv1.Held{Npus: 1, NpuKind: "nvidia"}, false},
		"it lacks a volume too":              {0, 2, false, &skerryv1.Held{Npus: 1, Volumes: []string{"lab"}}, false},
		"a workload that it never had":       {3, 1, false, &skerryv1.Held{Npus: 1, WorkloadId: "t.v1"}, false},
		"a workload without a driver":        {0, 4, false, &skerryv1.Held{Npus: 1, WorkloadId: "t.v1"}, true},
		"an invalid manifest":                {2, 0, true, &skerryv1.Held{Npus: 1, WorkloadId: "t.v1"}, true},
		"an invalid manifest, and a big job": {2, 0, true, &skerryv1.Held{Npus: 4, WorkloadId: "t.v1"}, false},
	} {
		report := &skerryv1.SchedulingReport{Chips: chips(c.present), MissingChips: chips(c.missing), Settings: &skerryv1.SettingsReport{}}
		if c.invalid {
			report.Settings.Content = map[string]string{visit.InvalidManifestKey: "set"}
		}
		if got := FitsAfterRepair(&Host{Scheduling: report}, WorkOf(c.need, nil)); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
