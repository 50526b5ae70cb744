package runnerd

import "testing"

func TestToolBelowReadOnlyWithTrailingSlash(t *testing.T) {
	c := DefaultConfig()
	c.Name, c.Environments.Rattler = "node", "/opt/tools/rattler"
	for dir, valid := range map[string]bool{"/opt/tools/": true, "/opt/other/": false} {
		c.Sandbox.ReadOnly = []string{dir}
		if err := c.Validate(); (err == nil) != valid {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
