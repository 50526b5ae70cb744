package buildx

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

const pluginName = "docker-buildx"

// IsPlugin reports whether a program was started through the link that Setup makes.
func IsPlugin(program string) bool {
	return strings.TrimSuffix(filepath.Base(program), ".exe") == pluginName
}

// Setup makes a Docker configuration below dir, and returns the variables that select it.
func Setup(dir string, warn func(...string)) (variables map[string]string, err error) {
	own, err := filepath.Abs(filepath.Join(dir, "client"))
	if err != nil {
		return nil, err
	}
	user, err := userDirectory()
	if err != nil {
		return nil, err
	}
	plugins := filepath.Join(own, "skerry-plugins")
	config, err := configWith(filepath.Join(user, "config.json"), plugins, warn)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(own); err != nil {
		return nil, err
	}
	if err := installPlugin(plugins); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(own, "config.json"), config, 0o600); err != nil {
		return nil, err
	}
	entries, _ := os.ReadDir(user) // the user need not have one
	for _, e := range entries {
		if err := os.Symlink(filepath.Join(user, e.Name()), filepath.Join(own, e.Name())); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	return map[string]string{"DOCKER_CONFIG": own}, os.Symlink(user, filepath.Join(own, originLink))
}

// originLink leads from a copy to the user's directory, for a listener that starts in a shell with the variables of another.
const originLink = "skerry-origin"

func userDirectory() (string, error) {
	home, _ := os.UserHomeDir() // Docker continues without one too
	dir := cmp.Or(os.Getenv("DOCKER_CONFIG"), filepath.Join(home, ".docker"))
	origin, _ := os.Readlink(filepath.Join(dir, originLink))
	return filepath.Abs(cmp.Or(origin, dir))
}

// configWith returns a configuration file's content with a plugin directory that comes before all others.
// It removes the proxies, which clients would set in each container and build.
func configWith(file, plugins string, warn func(...string)) ([]byte, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	config := map[string]any{}
	if len(bytes.TrimSpace(text)) > 0 && (json.Unmarshal(text, &config) != nil || config == nil) {
		return nil, fmt.Errorf("%s is not a JSON object; correct or remove it", file)
	}
	for key := range config {
		if strings.EqualFold(key, "proxies") { // as docker reads it
			delete(config, key)
			warn("the proxies in " + file + " do not apply; containers and builds use the network policy")
		}
	}
	others, _ := config["cliPluginsExtraDirs"].([]any)
	config["cliPluginsExtraDirs"] = slices.Insert(others, 0, any(plugins))
	return json.Marshal(config)
}

func installPlugin(dir string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	link := filepath.Join(dir, pluginName)
	if runtime.GOOS == "windows" {
		link += ".exe"
	}
	return os.Symlink(self, link)
}
