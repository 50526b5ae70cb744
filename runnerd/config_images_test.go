package runnerd

import (
	"errors"
	"testing"

	"skerry.internal/config"
)

func TestImagesConfigurationNamesTheBadKey(t *testing.T) {
	for field, change := range map[string]func(*Images){
		"":                                       func(i *Images) { *i = Images{} },
		"images.allow[1]":                        func(i *Images) { i.Allow = []string{"registry.example/*", "*"} },
		"images.layer":                           func(i *Images) { i.Layer = "zfs" },
		"images.ids":                             func(i *Images) { i.IDs = "range" },
		"images.first_id":                        func(i *Images) { i.FirstID = DefaultConfig().AgentUIDs.First - 1 },
		"images.id_count":                        func(i *Images) { i.IDCount = 1000 },
		"images.credentials_file":                func(i *Images) { i.CredentialsFile = "auth.json" },
		"images.registries.https://a.example":    func(i *Images) { i.Registries["https://a.example"] = Registry{} },
		"images.registries.a.example.mirrors[0]": func(i *Images) { i.Registries["a.example"] = Registry{Mirrors: []string{"https://b.example"}} },
	} {
		c, bad := DefaultConfig(), &config.FieldError{}
		change(&c.Images)
		if err := c.validateImages(); errors.As(err, &bad) != (field != "") || bad.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestOnlyTheDefaultRangeGrowsUnasked(t *testing.T) {
	for _, c := range []struct {
		config Config
		want   int
	}{
		{Config{}, 1 << 24},
		{Config{Images: Images{FirstID: 3_000_000_000}}, 0},
		{Config{Images: Images{FirstID: 3_000_000_000, IDCount: 200_000}}, 200_000},
		{Config{AgentUIDs: UIDs{First: defaultFirstID + 100_000, Count: 10}}, 0},
	} {
		if got := c.config.layerOptions("", "").IDCount; got != c.want {
			t.Errorf("%+v and %+v: %d ids, want %d", c.config.Images, c.config.AgentUIDs, got, c.want)
		}
	}
}

func TestDefaultIDsOfInstancesAvoidTheAgents(t *testing.T) {
	for _, agents := range []UIDs{DefaultConfig().AgentUIDs, {First: defaultFirstID, Count: 1}, {First: 100_000, Count: 3_000_000_000}} {
		if first := (Config{AgentUIDs: agents}).firstImageID(); agents.overlaps(uint64(first), 65536) || first < 1e9 {
			t.Errorf("with %+v, the range starts at %d", agents, first)
		}
	}
}
