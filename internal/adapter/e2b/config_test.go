package e2b

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestExampleLoads(t *testing.T) {
	c, err := Load("../../../deploy/examples/e2b.yaml")
	if err != nil || c.SecretFile != "../../../deploy/examples/e2b.secret" || c.Network != "mirror" || c.Templates["web"].Workdir != "/srv" {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestBadConfigurationNamesItsKey(t *testing.T) {
	for text, key := range map[string]string{
		"listen: 7430": "listen", "cert_file: a": "cert_file", "domain: '*.a.example'": "domain", "domain: https://a.example": "domain", "networks: a": "networks",
		"templates: {a: {memory: lots}}": "templates.a.memory", "templates: {a: {user: root}}": "templates.a.user", "templates: {a: {imgae: b}}": "imgae",
	} {
		file := filepath.Join(t.TempDir(), "e2b.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(file); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestPreviewsAreApartFromTheConsole(t *testing.T) {
	for domain, refused := range map[string]bool{"": false, "box.example": false, "ead.example": false, "head.example:7430": true, "example": true} {
		var c Config
		c.Domain = domain
		if err := c.checkDomain("https://10.0.0.7:7420, Head.example:7420"); (err != nil) != refused {
			t.Errorf("%q: %v", domain, err)
		}
	}
}
