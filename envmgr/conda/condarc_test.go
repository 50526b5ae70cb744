package conda

import (
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/envmgr"
)

func TestHostMirrors(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("CONDARC", filepath.Join(dir, "condarc"))
	for rc, want := range map[string]string{
		"\ufeffchannel_alias: https://site.example/c/\r\n":              "https://site.example/c/conda-forge",
		"custom_channels: {conda-forge: 'https://site.example/cloud'}":  "https://site.example/cloud/conda-forge",
		"mirrored_channels: {conda-forge: ['https://site.example/cf']}": "https://site.example/cf",
		"channels: [defaults, 'https://site.example/m/conda-forge/']":   "https://site.example/m/conda-forge",
		"channel_alias: https://user:secret@site.example":               "",
		"channel_alias: https://site.example/t/secret":                  "",
	} {
		write(t, dir, map[string]string{"condarc": rc})
		m := New(Config{Command: standIn(t, "micromamba", "2.8.1", told), AllowChannels: []string{"*", "https://listed.example/c"}})
		s, err := m.Sources(t.Context(), envmgr.Change{Channels: []string{"conda-forge", "https://listed.example/c", "https://agent.example/c"}})
		if want == "" {
			if err == nil || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", rc, err)
			}
		} else if err != nil || s.Channels[0] != want || strings.Join(s.SiteHosts, " ") != "listed.example:443 site.example:443" {
			t.Errorf("%s: %+v, %v", rc, s, err)
		}
	}
}

func TestCondarcThatOnlyTheToolReads(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("CONDARC", filepath.Join(dir, "condarc"))
	write(t, dir, map[string]string{"condarc": "channels: [a]\nchannels: [b]\n"})
	if _, err := hostMirrors(); err == nil {
		t.Error("a duplicate key was accepted")
	}
	s, err := New(Config{Command: standIn(t, "micromamba", "2.8.1", told)}).Sources(t.Context(), envmgr.Change{})
	if err != nil || s.Channels[0] != "https://conda.example/conda-forge" {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestEarlierChannels(t *testing.T) {
	const here, own = "https://conda.example/", "https://own.example/c"
	m := New(Config{Command: standIn(t, "micromamba", "2.8.1", told), AllowChannels: []string{"lab", own}})
	for name, c := range map[string]struct{ named, earlier, installed, want string }{
		"order is kept":     {"", own + " " + here + "lab", here + "lab", own + " " + here + "lab " + here + "conda-forge"},
		"unused ones yield": {"conda-forge", own + " " + here + "lab", own, here + "conda-forge " + own},
		"another mirror":    {"", "", "https://far.example/lab", here + "lab " + here + "conda-forge"},
		"no longer allowed": {"", "https://evil.example/x", "file:///etc", here + "conda-forge"},
	} {
		change := envmgr.Change{Channels: strings.Fields(c.named)}
		parent := envmgr.Revision{Channels: strings.Fields(c.earlier), Packages: []envmgr.Package{{Manager: "conda", URL: c.installed + "/noarch/x-1-0.conda"}}}
		var err error
		if change.Sources, err = m.Sources(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		for range 2 { // a restart repeats it
			change.Sources, err = m.InheritSources(t.Context(), change, parent)
			if s := change.Sources; err != nil || strings.Join(s.Channels, " ") != c.want || len(s.Hosts) != 1+strings.Count(c.want, own) {
				t.Errorf("%s: %+v, %v", name, s, err)
			}
		}
	}
}
