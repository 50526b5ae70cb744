package visit

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestADifferenceCountsOnlyIfTheCommandObservesIt(t *testing.T) {
	plain := Command{Project: "lab"}
	settings := &skerryv1.CommandSettings{DefaultNetwork: skerryv1.NetworkNone, Owner: &skerryv1.HostOwner{OfAgent: true}}
	for key, observer := range map[string]Command{
		"network.policies.web":       {Network: "web"},
		"network.upstream_proxy.url": {Workload: "train"},
		"network.deny_addresses":     {Network: "web"},
		"volumes.scratch":            {Volumes: []string{"scratch"}},
		"agent_uids":                 {Volumes: []string{"sets"}},
		"projects.vision":            {Project: "vision"},
		"npu.workloads.train":        {Workload: "train"},
		"npu.ascend.toolkit":         {Chips: true},
		"images.allow":               {Image: true},
		"sandbox.images":             {Image: true},
	} {
		for _, sides := range [][2]map[string]string{{{key: "a"}, {key: "b"}}, {{key: "a"}, nil}, {nil, {key: "b"}}} {
			obstacle := func(c Command) string {
				return c.Obstacle(c.Terms("r1", settings, sides[0]), &skerryv1.SettingsReport{Content: sides[1]})
			}
			if got := obstacle(observer); !strings.Contains(got, key) {
				t.Errorf("%v: %+v has the obstacle %q", sides, observer, got)
			}
			if got := obstacle(plain); got != "" {
				t.Errorf("%v: a command that cannot observe it has the obstacle %q", sides, got)
			}
		}
	}
	unknown := &skerryv1.SettingsReport{Content: map[string]string{"a_later_key": "a"}}
	if plain.Obstacle(plain.Terms("r1", settings, nil), unknown) == "" {
		t.Error("a key of a later release is ignored")
	}
	if got := plain.Obstacle(plain.Terms("r1", settings, nil), nil); !strings.Contains(got, "upgrade") {
		t.Errorf("a runner without a report has the obstacle %q", got)
	}
}

func TestAVisitorStaysWithinTheRunnersMaximums(t *testing.T) {
	hour := durationpb.New(time.Hour)
	there := &skerryv1.SettingsReport{Maximums: &skerryv1.CommandMaximums{Timeout: hour, Grace: hour, Cpus: 4, Memory: 100, ShmBytes: 100, OpenFiles: 100, FileBytes: 100,
		RequestedGrace: durationpb.New(time.Minute), DiskLimit: 100, MaxConnections: 100}}
	for _, c := range []struct {
		command Command
		change  func(*skerryv1.CommandSettings)
		want    string
	}{
		{Command{}, func(*skerryv1.CommandSettings) {}, ""},
		{Command{Timeout: 2 * time.Hour}, func(*skerryv1.CommandSettings) {}, "max_timeout"},
		{Command{}, func(s *skerryv1.CommandSettings) { s.DefaultTimeout = durationpb.New(2 * time.Hour) }, "max_timeout"},
		{Command{Timeout: time.Minute}, func(s *skerryv1.CommandSettings) { s.DefaultTimeout = durationpb.New(2 * time.Hour) }, ""},
		{Command{Grace: 2 * time.Hour}, func(*skerryv1.CommandSettings) {}, "max_grace"},
		{Command{Grace: 2 * time.Minute}, func(*skerryv1.CommandSettings) {}, "max_grace"},
		{Command{Grace: time.Minute}, func(s *skerryv1.CommandSettings) { s.Grace = durationpb.New(2 * time.Hour) }, ""},
		{Command{}, func(s *skerryv1.CommandSettings) { s.Grace = durationpb.New(2 * time.Hour) }, "max_grace"},
		{Command{}, func(s *skerryv1.CommandSettings) { s.DiskLimit = 0 }, "store.disk_limit"},
		{Command{}, func(s *skerryv1.CommandSettings) { s.MaxConnections = 101 }, ""},
		{Command{Network: "web"}, func(s *skerryv1.CommandSettings) { s.MaxConnections = 101 }, "network.max_connections"},
		{Command{}, func(s *skerryv1.CommandSettings) { s.Cpus = 0 }, "limits.cpus"},
		{Command{CPUs: 4}, func(s *skerryv1.CommandSettings) { s.Cpus = 0 }, ""},
		{Command{}, func(s *skerryv1.CommandSettings) { s.Memory = 0 }, "limits.memory"},
		{Command{Memory: 100}, func(s *skerryv1.CommandSettings) { s.Memory = 101 }, ""},
		{Command{}, func(s *skerryv1.CommandSettings) { s.ShmBytes = 101 }, "resources.max_shm"},
		{Command{}, func(s *skerryv1.CommandSettings) { s.OpenFiles = 101 }, "limits.open_files"},
		{Command{}, func(s *skerryv1.CommandSettings) { s.FileBytes = 0 }, "limits.file_bytes"},
		{Command{Volumes: []string{"sets"}, Project: "lab"}, func(s *skerryv1.CommandSettings) { s.Owner = &skerryv1.HostOwner{Local: true} }, "projects.lab.user"},
	} {
		settings := &skerryv1.CommandSettings{DefaultTimeout: hour, Grace: hour, Cpus: 4, Memory: 100, ShmBytes: 100, OpenFiles: 100, FileBytes: 100,
			DiskLimit: 100, MaxConnections: 100}
		c.change(settings)
		got := c.command.Obstacle(c.command.Terms("r1", settings, nil), there)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v with %v: got %q, want %q", c.command, settings, got, c.want)
		}
	}
}

func TestAnotherUserOfTheDaemonIsNamed(t *testing.T) {
	content := func(user string) map[string]string {
		return map[string]string{VolumePrefix + "v": Volume{Storage: "nfs", Daemon: user, Shared: true}.Content()}
	}
	c := Command{Volumes: []string{"v"}}
	if got := c.Obstacle(c.Terms("r1", nil, content("ann")), &skerryv1.SettingsReport{Content: content("bob")}); !strings.Contains(got, "another user") {
		t.Errorf("got %q", got)
	}
}
