package lease

import (
	"cmp"
	"os"
	"strings"
)

// defaultPath is searched if the caller has no PATH.
const defaultPath = "/usr/local/bin:/usr/bin:/bin"

// Variables are those of the leased devices, as in npu.Needs.
type Variables struct {
	Defaults map[string]string   `json:"defaults"`
	Env      map[string]string   `json:"env"`
	Paths    map[string][]string `json:"paths"`
}

// replaceEnvironment gives this process the caller's variables, and adds the devices' as a sandbox does.
func (v Variables) replaceEnvironment(caller []string) {
	set := func(name, value string) { _ = os.Setenv(name, value) } // no program could read an invalid one
	os.Clearenv()
	for name, value := range v.Defaults {
		set(name, value)
	}
	for _, pair := range caller {
		name, value, _ := strings.Cut(pair, "=")
		set(name, value)
	}
	for name, value := range v.Env {
		set(name, value)
	}
	for name, dirs := range v.Paths {
		have := os.Getenv(name)
		if name == "PATH" {
			have = cmp.Or(have, defaultPath)
		}
		set(name, ExtendPath(name, have, dirs))
	}
}
