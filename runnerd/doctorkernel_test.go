package runnerd

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/sandbox"
)

func TestDoctorListsWhatAHostCannotDo(t *testing.T) {
	manual, err := os.ReadFile("../docs/reference/hosts.md")
	if err != nil {
		t.Fatal(err)
	}
	limited := sandbox.Report{Guarantees: []sandbox.Guarantee{{Name: sandbox.ProcessLimit, Available: true}}}
	newest, linux510 := kernelFeatures{true, true, true, true, true}, kernelFeatures{listeners: true, openat2: true, syncErrors: true}
	best := &InstanceDiagnosis{RootMode: "range", Layer: "overlay"}
	for name, c := range map[string]struct {
		kernel    kernelFeatures
		isRoot    bool
		report    sandbox.Report
		instances *InstanceDiagnosis
		want      string
	}{
		"newest":                  {newest, true, limited, best, ""},
		"newest, one id":          {newest, false, limited, &InstanceDiagnosis{RootMode: "single", Layer: "overlay"}, "subordinate"},
		"4.19, root":              {kernelFeatures{}, true, limited, best, "5.6 5.12 6.12"},
		"4.19, a user":            {kernelFeatures{}, false, limited, best, "5.0 5.6 5.8 6.12"},
		"4.19, without instances": {kernelFeatures{}, true, limited, &InstanceDiagnosis{Problem: "none"}, "5.6 6.12"},
		"5.10, a user":            {linux510, false, sandbox.Report{}, &InstanceDiagnosis{RootMode: "range", Layer: "copy"}, "5.11 5.14 6.12"},
		"5.10, a running daemon":  {linux510, true, limited, nil, "5.12 6.12"},
	} {
		var needs []string
		for _, s := range c.kernel.shortcomings(c.isRoot, c.report, c.instances) {
			need := regexp.MustCompile(`\d\.\d+|subordinate`).FindString(s.Needs)
			needs = append(needs, need)
			if need != "subordinate" && !strings.Contains(string(manual), "\n| "+need+" |") {
				t.Errorf("the manual has no row for Linux %s", need)
			}
		}
		if got := strings.Join(needs, " "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
