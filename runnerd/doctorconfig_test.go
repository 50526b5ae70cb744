package runnerd

import (
	"strings"
	"testing"
)

func TestConfigurationWarnings(t *testing.T) {
	clean := DefaultConfig()
	clean.DataDir = t.TempDir()
	for want, change := range map[string]func(*Config){
		"write 1000M":          func(c *Config) { c.Limits.TmpBytes = 1000 },
		"contains data_dir":    func(c *Config) { c.Sandbox.ReadOnly = []string{c.DataDir + "/"} },
		"sandboxes cannot see": func(c *Config) { c.Environments.Python = c.DataDir },
		"no such file":         func(c *Config) { c.Environments.UV = "/usr/bin/no-uv" },
		"cannot write":         func(c *Config) { c.DataDir = "/proc/self/data" },
	} {
		c := clean
		change(&c)
		if got := c.warnings(); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
