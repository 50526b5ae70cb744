package launch

import (
	"fmt"
	"path"
	"slices"
	"testing"

	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox/egress"
)

func TestEachKindGetsItsNetwork(t *testing.T) {
	site := &egress.Policy{Name: "site"}
	settings := Settings{Networks: map[string]Network{"site": {Policy: site}}}
	hosts := []string{"a.example:443"}
	for name, c := range map[string]struct {
		launch execution.Launch
		want   string // the policy and its byte period
	}{
		"command":          {execution.Launch{}, "site 0s"},
		"host network":     {execution.Launch{HostNetwork: true, Job: &execution.Job{Hosts: hosts}}, ""},
		"job":              {execution.Launch{Job: &execution.Job{}}, "site 0s"},
		"job with hosts":   {execution.Launch{Job: &execution.Job{Hosts: hosts}, Rank: twoRanks("")}, "named hosts 0s"},
		"build":            {execution.Launch{Build: &execution.Build{}}, ""},
		"build with hosts": {execution.Launch{Build: &execution.Build{Hosts: hosts}}, "named hosts 0s"},
		"instance":         {execution.Launch{Instance: &execution.Instance{}}, "site 24h0m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			c.launch.Network = "site"
			r := &request{Launch: c.launch, settings: settings, plan: new(Launcher).planOf("id", c.launch)}
			n, removed, err := r.network()
			got := ""
			if n.Policy != nil {
				got = fmt.Sprint(n.Policy.Name, " ", n.Policy.BytePeriod)
			}
			if got != c.want || removed || err != nil {
				t.Errorf("got %q, %v, %v; want %q", got, removed, err, c.want)
			}
			if site.BytePeriod != 0 {
				t.Error("the shared policy was changed")
			}
		})
	}
}

func TestEachKindGetsItsGeneratedFiles(t *testing.T) {
	named := &execution.InstanceSandbox{Hostname: "db"}
	for name, c := range map[string]struct {
		launch execution.Launch
		want   []string
	}{
		"command":                   {execution.Launch{}, nil},
		"host network":              {execution.Launch{HostNetwork: true}, []string{"hosts", "resolv.conf"}},
		"rank":                      {execution.Launch{Rank: twoRanks("")}, []string{"hosts", "hostname"}},
		"rank with a table":         {execution.Launch{Rank: twoRanks("1.0"), HostNetwork: true}, []string{"hosts", "hostname", "resolv.conf", "rank_table.json"}},
		"instance":                  {execution.Launch{Instance: &execution.Instance{Sandbox: named}}, nil},
		"instance without an image": {execution.Launch{Instance: &execution.Instance{Sandbox: named, HostSystem: true}}, []string{"hostname", "hosts"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, f := range new(Launcher).planOf("id", c.launch).generated(&request{Launch: c.launch}) {
				got = append(got, path.Base(f.target))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
