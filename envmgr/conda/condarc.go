package conda

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/format/toolconfig"
)

// mirrors are the channel locations in the host's conda configuration. Steps run
// without that configuration, and py-rattler never reads it.
type mirrors struct {
	alias  string
	byName map[string]string
}

func hostMirrors() (mirrors, error) {
	m := mirrors{byName: map[string]string{}}
	for _, path := range toolconfig.CondaFiles() {
		if text, err := os.ReadFile(path); err == nil && m.merge(text) != nil {
			// The parser's message may quote credentials.
			return m, fmt.Errorf("the host's %s is not a valid conda configuration", filepath.Base(path))
		}
	}
	m.alias = cmp.Or(os.Getenv("MAMBA_CHANNEL_ALIAS"), os.Getenv("CONDA_CHANNEL_ALIAS"), m.alias)
	return m, nil
}

// merge applies one configuration file.
func (m *mirrors) merge(text []byte) error {
	var rc struct {
		Alias    string              `yaml:"channel_alias"`
		Channels []string            `yaml:"channels"`
		Custom   map[string]string   `yaml:"custom_channels"`
		Mirrored map[string][]string `yaml:"mirrored_channels"`
	}
	if err := yaml.Unmarshal(text, &rc); err != nil {
		return err
	}
	found := map[string]string{}
	for _, channel := range slices.Backward(rc.Channels) {
		if _, name, _ := cutLast(strings.TrimRight(channel, "/")); usableMirror(channel) {
			found[name] = channel
		}
	}
	for name, base := range rc.Custom {
		found[name] = strings.TrimRight(base, "/") + "/" + name
	}
	for name, urls := range rc.Mirrored {
		if i := slices.IndexFunc(urls, usableMirror); i >= 0 {
			found[name] = urls[i]
		}
	}
	maps.Copy(m.byName, found)
	m.alias = cmp.Or(rc.Alias, m.alias)
	return nil
}

// usableMirror rejects credentials, including /t/TOKEN/, which packages could read.
func usableMirror(url string) bool { return checkURL(url) == nil && !strings.Contains(url, "/t/") }

// locate returns the URL of a named channel on this host.
func (t tool) locate(name string) string {
	url := cmp.Or(t.mirrors.byName[name], strings.TrimRight(cmp.Or(t.mirrors.alias, t.base), "/")+"/"+name)
	if strings.Contains(url, "$") { // only the tool expands variables
		return t.base + name
	}
	return strings.TrimRight(url, "/")
}
