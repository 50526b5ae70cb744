package toolconfig

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestURLsComeFromFilesAndVariables(t *testing.T) {
	dir := t.TempDir()
	for variable, content := range map[string]string{
		"PIP_CONFIG_FILE": "[global]\n# index-url = http://old.example\nindex-url = http://pip.example/simple\n",
		"CONDARC":         "channels: [file:///srv/conda, conda-forge]\n",
		"R_PROFILE":       `options(repos = c(CRAN = "https://cran.example"))`,
	} {
		t.Setenv(variable, filepath.Join(dir, variable))
		if err := os.WriteFile(filepath.Join(dir, variable), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PIP_EXTRA_INDEX_URL", "http://extra.example")
	urls := URLs("/missing/bin/python3", "/missing/bin/R")
	for _, want := range []string{"http://pip.example/simple", "file:///srv/conda", "https://cran.example", "http://extra.example"} {
		if !slices.Contains(urls, want) {
			t.Errorf("%s is missing", want)
		}
	}
	if slices.Contains(urls, "http://old.example") {
		t.Error("a comment counts")
	}
}
