package instances

import (
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/coordinator/internal/fleet/fit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestPlace(t *testing.T) {
	on := func(runner, architecture string, pullable bool) Location {
		return Location{Image: &skerryv1.Image{Architecture: architecture}, Holders: map[string]string{runner: architecture}, Pullable: pullable}
	}
	zone, err := fit.ParseCondition("zone=b")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change       func(a, b *host, n *need)
		able, unable string
		why          string
	}{
		"by name":                       {func(_, _ *host, _ *need) {}, "a b", "", ""},
		"fewer instances":               {func(a, _ *host, _ *need) { a.live, a.memoryFree = 1, 9 }, "b a", "", ""},
		"more memory":                   {func(_, b *host, _ *need) { b.memoryFree = 9 }, "b a", "", ""},
		"has the image":                 {func(_, b *host, n *need) { b.live, n.image = 5, on("b", "amd64", true) }, "b a", "", ""},
		"full":                          {func(_, b *host, n *need) { b.live, n.image = 10, on("b", "amd64", true) }, "a b", "", ""},
		"copied image":                  {func(_, _ *host, n *need) { n.image = on("b", "amd64", false) }, "b a", "", ""},
		"busy with an agent's image":    {func(_, b *host, n *need) { b.live, b.Instances.Summary.Max, n.image = 31, 99, on("b", "amd64", false) }, "b a", "", ""},
		"crowded with an agent's image": {func(_, b *host, n *need) { b.live, b.Instances.Summary.Max, n.image = 32, 99, on("b", "amd64", false) }, "a b", "", ""},
		"whole before incomplete": {func(_, b *host, n *need) {
			b.live, n.image = 3, on("b", "amd64", true)
			n.image.Holders["a"], n.image.Incomplete = "amd64", map[string]bool{"a": true}
		}, "b a", "", ""},
		"incomplete before none": {func(a, b *host, n *need) {
			a.lacks, b.lacks, n.image = 1, 900, on("b", "amd64", true)
			n.image.Incomplete = map[string]bool{"b": true}
		}, "b a", "", ""},
		"a loan costs less":         {func(a, b *host, _ *need) { a.lacks, b.lacks, b.borrows = 100, 900, true }, "b a", "", ""},
		"a small copy costs less":   {func(a, b *host, _ *need) { a.lacks, a.borrows, b.lacks = 900, true, 80 }, "b a", "", ""},
		"busy beside a borrower":    {func(a, b *host, n *need) { a.borrows, b.live, n.image = true, 7, on("b", "amd64", false) }, "b a", "", ""},
		"crowded beside a borrower": {func(a, b *host, n *need) { a.borrows, b.live, n.image = true, 8, on("b", "amd64", false) }, "a b", "", ""},
		"architecture": {func(a, _ *host, n *need) {
			a.Instances.Summary.Architecture, n.image = "arm64", on("c", "amd64", false)
		}, "b", "", "it is arm64, and the image is for amd64"},
		"known architecture of a tag": {func(a, _ *host, n *need) { a.Instances.Summary.Architecture, n.image = "arm64", on("c", "amd64", true) }, "b", "", ""},
		"other architecture of a tag": {func(_, _ *host, n *need) { n.image = on("c", "arm64", true) }, "a b", "", ""},
		"selector": {func(_, b *host, n *need) {
			b.Labels, n.Selector = map[string]string{"zone": "b"}, []fit.Condition{zone}
		}, "b", "", "zone"},
		"devices": {func(_, b *host, n *need) {
			b.Devices, n.NPU = map[string]fit.Devices{skerryv1.DeviceNPU: {Count: 2}}, 2
		}, "b", "", "0 NPUs"},
		"free chips": {func(_, b *host, n *need) {
			b.live, b.Devices, n.chips, n.image = 3, map[string]fit.Devices{skerryv1.DeviceNPU: {Free: 2}}, 2, on("a", "amd64", false)
		}, "b a", "", ""},
		"host's network": {func(_, b *host, n *need) {
			b.Gangs, n.OnHost = &skerryv1.GangReport{Networks: []string{"fabric"}}, true
		}, "b", "a", "no network policy"},
		"volume": {func(_, b *host, n *need) { b.Volumes, n.Needs.Volumes = []string{"v"}, []string{"v"} }, "b", "a", "lacks the volumes v"},
		"public network": {func(a, b *host, n *need) {
			a.Instances.Networks, b.Instances.PublicNetworks, n.Network = []string{"web"}, []string{"web"}, "web"
		}, "b", "a", "no network policy"},
		"granted network": {func(_, b *host, n *need) { b.Instances.Networks, n.Network, n.Granted = []string{"web"}, "web", true }, "b", "a", "no network policy"},
		"no bubblewrap":   {func(a, _ *host, _ *need) { a.Instances.Summary.Problem = "no bubblewrap" }, "b", "a", "no bubblewrap"},
		"old":             {func(a, _ *host, _ *need) { a.Instances = nil }, "b", "a", "too old"},
		"cordoned":        {func(a, _ *host, _ *need) { a.Schedule = skerryv1.RunnerCordoned }, "b", "", "cordoned"},
		"draining":        {func(a, _ *host, _ *need) { a.Schedule = skerryv1.RunnerDraining }, "b", "", "draining"},
		"down":            {func(a, _ *host, _ *need) { a.Up = false }, "b", "", "not connected"},
		"out of scope":    {func(_, _ *host, n *need) { n.Scope = []string{"b"} }, "b", "", ""},
		"has a workspace": {func(a, _ *host, _ *need) { a.Occupied = true }, "a b", "", ""},
		"pilot":           {func(a, _ *host, n *need) { a.Pilot, a.Pooled, n.image = true, true, on("a", "amd64", true) }, "b a", "", ""},
		"pilot with a snapshot": {func(_, b *host, n *need) {
			b.Pilot, b.Pooled, n.image = true, true, on("b", "amd64", false)
		}, "b a", "", ""},
		"refuses": {func(a, b *host, _ *need) { a.refuses, b.live = true, 3 }, "b a", "", ""},
		"pilots spread": {func(a, b *host, n *need) {
			a.Pooled, b.Pooled, a.live, a.Capacity, n.image = true, true, 4, &skerryv1.Capacity{Cpus: 4}, on("a", "amd64", false)
		}, "b a", "", ""},
		"older pilot": {func(a, b *host, n *need) {
			a.Pooled, b.Pooled, a.live, a.Longest, b.Longest, n.image = true, true, 3, 35*time.Minute, time.Hour, on("a", "amd64", false)
		}, "b a", "", ""},
		"ending pilot beside a busy one": {func(a, b *host, _ *need) {
			a.Pooled, b.Pooled, a.Longest, b.Longest, b.live, b.Capacity = true, true, time.Minute, time.Hour, 4, &skerryv1.Capacity{Cpus: 2}
		}, "b a", "", ""},
		"lasting pilot beside a busy one": {func(a, b *host, _ *need) {
			a.Pooled, b.Pooled, a.Longest, b.Longest, b.live, b.Capacity = true, true, 4*time.Hour, 12*time.Hour, 4, &skerryv1.Capacity{Cpus: 2}
		}, "a b", "", ""},
		"pilots fill": {func(a, b *host, _ *need) { a.Pooled, b.Pooled, b.live = true, true, 3 }, "b a", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			hosts, n := make([]host, 2), need{}
			for i, name := range []string{"a", "b"} {
				hosts[i] = host{Host: fit.Host{Runner: fit.Runner{Name: name, Up: true}, Instances: &skerryv1.InstanceReport{Summary: &skerryv1.RunnerInstances{Architecture: "amd64", Max: 10}}}}
			}
			c.change(&hosts[0], &hosts[1], &n)
			for range 2 {
				slices.Reverse(hosts)
				d := place(hosts, n)
				if names(d.able) != c.able || names(d.unable) != c.unable || (c.why == "") != (len(d.rejected) == 0) || c.why != "" && !strings.Contains(d.rejected[0].Message, c.why) {
					t.Errorf("able %q, unable %q, rejected %v", names(d.able), names(d.unable), d.rejected)
				}
			}
		})
	}
}

func names(hosts []host) string {
	var out []string
	for _, h := range hosts {
		out = append(out, h.Name)
	}
	return strings.Join(out, " ")
}
