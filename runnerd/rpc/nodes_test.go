package rpc

import (
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"skerry.internal/npu/manifest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

func hostServices() *Services {
	s := testServices()
	s.cfg.Networks = Networks{All: []string{"docs", "fabric", "other"}, Public: []string{"docs"}, Host: []string{"fabric", "other"}}
	return s
}

func launchWith(s *Services, token string, o *skerryv1.RunOptions) (execution.Launch, *skerryv1.Command, error) {
	return s.submitter().shellLaunch(http.Header{skerryv1.HeaderNetworks: {token}}, &skerryv1.RunShellRequest{Command: "true", Options: o})
}

func TestGangRequestsAreChecked(t *testing.T) {
	for name, c := range map[string]struct {
		token         string
		options       *skerryv1.RunOptions
		field, remedy string
	}{
		"too many":            {"fabric", &skerryv1.RunOptions{Nodes: skerryv1.MaxNodes + 1, Network: "fabric"}, "nodes", "fewer"},
		"no policy":           {"fabric", &skerryv1.RunOptions{Nodes: 2}, "network", "set network to one of: fabric"},
		"an allowlist":        {"*", &skerryv1.RunOptions{Nodes: 2, Network: "docs"}, "network", "set network to one of: fabric, other"},
		"none granted":        {"", &skerryv1.RunOptions{Nodes: 2}, "network", "skerry token create --network"},
		"not granted":         {"other", &skerryv1.RunOptions{Nodes: 2, Network: "fabric"}, "network", "use one of: none, docs, other;"},
		"interactive":         {"", &skerryv1.RunOptions{Nodes: 1, Interactive: &skerryv1.Interactive{}}, "nodes", "leave out interactive"},
		"join":                {"", &skerryv1.RunOptions{Nodes: 1, Join: "ex_1"}, "nodes", "leave out join"},
		"instance":            {"", &skerryv1.RunOptions{Nodes: 1, Instance: "in_1"}, "nodes", "leave out instance"},
		"table without nodes": {"", &skerryv1.RunOptions{RankTable: "1.0", Npu: 1}, "rankTable", "set nodes"},
		"table without chips": {"", &skerryv1.RunOptions{RankTable: "1.0", Nodes: 1}, "rankTable", "set npu"},
		"table version":       {"", &skerryv1.RunOptions{RankTable: "2.0", Nodes: 1, Npu: 1}, "rankTable", "use 1.0"},
		"host with a filter":  {"fabric", &skerryv1.RunOptions{Network: "fabric", NetworkFilter: &skerryv1.NetworkFilter{}}, "networkFilter", "leave it out"},
		"host with join":      {"fabric", &skerryv1.RunOptions{Network: "fabric", Join: "ex_1"}, "join", "leave it out"},
		"host with a tier":    {"fabric", &skerryv1.RunOptions{Network: "fabric", RequireTier: "base"}, "requireTier", "require base+host-network"},
		"a higher tier":       {"fabric", &skerryv1.RunOptions{Network: "fabric", RequireTier: "more+host-network"}, "requireTier", "ask for less"},
	} {
		_, _, err := launchWith(hostServices(), c.token, c.options)
		if p := problem.Of(err); p.GetField() != "options."+c.field || !strings.Contains(p.GetRemedy(), c.remedy) {
			t.Errorf("%s: %v", name, p)
		}
	}
}

func TestGangLaunch(t *testing.T) {
	s := hostServices()
	l, command, err := launchWith(s, "fabric", &skerryv1.RunOptions{Nodes: 3, Npu: 2, RankTable: "1.2", Network: "fabric", RequireTier: "base+host-network"})
	if err != nil || !l.HostNetwork || !reflect.DeepEqual(l.Rank, &execution.Rank{Size: 3, Table: "1.2"}) || command.Nodes != 3 || command.RankTable != "1.2" {
		t.Errorf("%+v, %v, %v", l, command, err)
	}
	if !slices.Equal(l.Networks, []string{"docs"}) {
		t.Errorf("hints would recommend %v", l.Networks)
	}
	if l, _, err = launchWith(s, "", &skerryv1.RunOptions{Nodes: 1}); err != nil || l.HostNetwork || l.Rank.Size != 1 {
		t.Errorf("a gang of one: %+v, %v", l, err)
	}
	s.cfg.Networks.Missing = errors.New("no gateway")
	if l, _, err = launchWith(s, "fabric", &skerryv1.RunOptions{Network: "fabric"}); err != nil || !l.HostNetwork || l.Rank != nil {
		t.Errorf("a runner that cannot serve allowlists: %+v, %v", l, err)
	}
}

func TestStorageRunnerHoldsAGangForOtherPolicies(t *testing.T) {
	describe := func(o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
		record, shell := &skerryv1.Execution{}, &skerryv1.RunShellRequest{Command: "true", Options: o}
		_, err := held{submitter: testServices().submitter()}.describe(&skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Shell{Shell: shell}}, record)
		return record, err
	}
	if record, err := describe(&skerryv1.RunOptions{Nodes: 2, Network: "fabric"}); err != nil || record.Command.Nodes != 2 {
		t.Errorf("%v, %v", record, err)
	}
	if _, err := describe(&skerryv1.RunOptions{Nodes: 2}); problem.Of(err).GetField() != "options.network" {
		t.Errorf("without a policy: %v", err)
	}
}

func TestJobNodes(t *testing.T) {
	gang := manifest.Nodes{Min: 2, Max: 4, Network: "fabric", RankTable: "1.0"}
	for _, c := range []struct {
		allowed manifest.Nodes
		asked   uint32
		want    int // -1: refused
	}{{gang, 0, 2}, {gang, 4, 4}, {gang, 1, -1}, {gang, 5, -1}, {manifest.Nodes{}, 0, 0}, {manifest.Nodes{}, 1, 0}, {manifest.Nodes{}, 2, -1}} {
		l, command := execution.Launch{}, &skerryv1.Command{}
		err := jobNodes(&manifest.Workload{Nodes: c.allowed}, c.asked, &l, command)
		var want execution.Launch
		if c.want > 0 {
			want = execution.Launch{Network: "fabric", HostNetwork: true, Rank: &execution.Rank{Size: c.want, Table: "1.0"}}
		}
		if (problem.Of(err).GetField() == "nodes") != (c.want < 0) || !reflect.DeepEqual(l, want) || int(command.Nodes) != max(c.want, 0) {
			t.Errorf("%+v: %+v, %v", c, l, err)
		}
	}
}
