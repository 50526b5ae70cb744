package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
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

func TestReloadRejectsAnEmptiedFile(t *testing.T) {
	for _, c := range []struct {
		before, after string
		rejected      bool
	}{
		{"level: warn\n", "", true},
		{"level: warn\n", "\uFEFF\r\n", true},
		{"level: warn\n", "{}\n", false},
		{"", "", false},
	} {
		src := Source{Path: filepath.Join(t.TempDir(), "daemon.yaml")}
		write := func(text string) {
			if err := os.WriteFile(src.Path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(c.before)
		src = src.Again()
		write(c.after)
		err := Load(&Log{"info", "text"}, src)
		if c.rejected != (err != nil) || c.rejected && !strings.Contains(err.Error(), "is empty") {
			t.Errorf("%q, then %q: %v", c.before, c.after, err)
		}
	}
}
