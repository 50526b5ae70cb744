package sandbox

import (
	"slices"
	"testing"
)

func TestImagesAndCommandsOverrideEnvDefaults(t *testing.T) {
	p := Policy{EnvDefaults: map[string]string{"A": "default", "B": "default", "C": "default"}, Env: map[string]string{"A": "own"}}
	p.Env = p.envWithImage([]string{"A=image", "B=image"})
	for _, want := range []string{"A=own", "B=image", "C=default"} {
		if !slices.Contains(p.environment(), want) {
			t.Errorf("%v lacks %s", p.environment(), want)
		}
	}
}
