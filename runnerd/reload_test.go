package runnerd

import (
	"os"
	"strings"
	"testing"
)

func TestReloadableKeysExist(t *testing.T) {
	reference, err := os.ReadFile("../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range reloadable {
		if !strings.Contains(string(reference), "`"+key+"`") {
			t.Errorf("%s is not a configuration key", key)
		}
	}
}
