package config

import (
	"reflect"
	"testing"
)

func TestMergeAppliesOnlyReloadableKeys(t *testing.T) {
	type settings struct {
		Log     Log               `yaml:"log"`
		Audit   Log               `yaml:"audit"`
		LogDir  string            `yaml:"log.level_dir"`
		Volumes map[string]string `yaml:"volumes"`
		Names   []string          `yaml:"names"`
	}
	running := settings{Log: Log{"info", "text"}, Volumes: map[string]string{"a": "/a"}}
	next := settings{Log: Log{"debug", "json"}, Audit: Log{"warn", "json"}, LogDir: "/x", Volumes: map[string]string{"b": "/b"}, Names: []string{}}
	merged, changes := Merge(running, next, []string{"log.level", "audit.", "volumes"})
	if want := (settings{Log: Log{"debug", "text"}, Audit: next.Audit, Volumes: next.Volumes}); !reflect.DeepEqual(merged, want) {
		t.Errorf("merged %+v, want %+v", merged, want)
	}
	want := Changes{Applied: []string{"log.level", "audit.level", "audit.format", "volumes"}, Restart: []string{"log.format", "log.level_dir"}}
	if !reflect.DeepEqual(changes, want) {
		t.Errorf("changes %+v, want %+v", changes, want)
	}
	if running.Volumes["a"] != "/a" || len(running.Volumes) != 1 {
		t.Errorf("the running configuration changed: %+v", running)
	}
}
