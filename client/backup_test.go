package client

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSaveKeepsWhatCannotBeWrittenAgain(t *testing.T) {
	up := Config{Endpoint: "https://login.invalid:1", Token: "admin", ClusterDir: "/up", ClusterAdmin: true}
	dev := Config{Endpoint: "http://127.0.0.1:7420", Token: "dev"}
	for name, text := range map[string]string{
		"https":         `{"endpoint": "https://head.invalid", "token": "mine", "note": "unknown key"}`,
		"no scheme":     `{"endpoint": "head.invalid:7420", "token": "mine"}`,
		"http":          `{"endpoint": "http://head.invalid:7420", "token": "mine"}`,
		"only a token":  `{"token": "mine"}`,
		"invalid":       `{"endpoint": "https://head.invalid", "token": "mine",}`,
		"another token": `{"endpoint": "https://login.invalid:1", "token": "mine", "cluster_dir": "/up", "admin_digest": "00"}`,
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "context.json")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			saveAll(t, file, up, dev, up, dev)
			if got, err := os.ReadFile(file + ".previous"); string(got) != text {
				t.Errorf("the backup is %q, %v", got, err)
			}
		})
	}
}

func TestSaveOverwritesNoBackup(t *testing.T) {
	file, site := filepath.Join(t.TempDir(), "context.json"), "https://head.invalid"
	for _, token := range []string{"a", "b", "c", "d", "d"} {
		saveAll(t, file, Config{Endpoint: site, Token: token})
	}
	for suffix, want := range map[string]string{"": "d", ".previous": "c", ".previous.1": "a", ".previous.2": "b", ".previous.3": ""} {
		if got, err := (Config{ContextFile: file + suffix}).read(); err != nil || got.Token != want {
			t.Errorf("context.json%s has the token %q, %v; want %q", suffix, got.Token, err, want)
		}
	}
}

func saveAll(t *testing.T, file string, all ...Config) {
	t.Helper()
	for _, c := range all {
		c.ContextFile = file
		if _, err := c.Save(); err != nil {
			t.Fatal(err)
		}
	}
}
