// Package toolconfig finds the host's configuration of pip, conda and R, without running them.
package toolconfig

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

var urlPattern = lazyre.New(`(https?|file)://[^\s"',()]+`)

// URLs returns every URL in the tools' files and variables, whichever setting it belongs to. Their order is stable.
// python and r are the paths of the interpreters.
func URLs(python, r string) (urls []string) {
	var texts []string
	for _, name := range []string{"PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "CONDA_CHANNEL_ALIAS", "MAMBA_CHANNEL_ALIAS"} {
		texts = append(texts, os.Getenv(name))
	}
	for _, path := range slices.Concat(pipFiles(python), CondaFiles(), rFiles(r)) {
		text, _ := os.ReadFile(path) // most do not exist
		texts = append(texts, string(text))
	}
	for line := range strings.Lines(strings.Join(texts, "\n")) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, ";") {
			urls = append(urls, urlPattern().FindAllString(line, -1)...)
		}
	}
	return urls
}

// CondaFiles lists conda's configuration files, lowest priority first.
func CondaFiles() []string {
	home, _ := os.UserHomeDir()
	dirs := []string{"/etc/conda", "/var/lib/conda", os.Getenv("CONDA_ROOT"), os.Getenv("MAMBA_ROOT_PREFIX"),
		filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "conda"), filepath.Join(home, ".conda")}
	var paths []string
	for _, dir := range dirs {
		dropIns, _ := filepath.Glob(filepath.Join(dir, "condarc.d", "*.y*ml"))
		paths = append(append(paths, filepath.Join(dir, ".condarc"), filepath.Join(dir, "condarc")), dropIns...)
	}
	paths = append(paths, filepath.Join(home, ".condarc"), filepath.Join(home, ".mambarc"), os.Getenv("CONDARC"), os.Getenv("MAMBARC"))
	return slices.DeleteFunc(paths, func(p string) bool { return !filepath.IsAbs(p) })
}

func pipFiles(python string) []string {
	named := os.Getenv("PIP_CONFIG_FILE")
	if named == os.DevNull { // pip then reads no file
		return nil
	}
	home, _ := os.UserHomeDir()
	var paths []string
	for _, dir := range filepath.SplitList(cmp.Or(os.Getenv("XDG_CONFIG_DIRS"), "/etc/xdg")) {
		paths = append(paths, filepath.Join(dir, "pip", "pip.conf"))
	}
	userDir := cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config"))
	return append(paths, "/etc/pip.conf", filepath.Join(home, ".pip", "pip.conf"), filepath.Join(userDir, "pip", "pip.conf"),
		filepath.Join(prefixOf(python), "pip.conf"), named)
}

func rFiles(r string) []string {
	prefix := prefixOf(r)
	return []string{os.Getenv("R_PROFILE"), filepath.Join(prefix, "lib/R/etc/Rprofile.site"), filepath.Join(prefix, "lib64/R/etc/Rprofile.site")}
}

// prefixOf returns the installation of a program in its bin directory.
func prefixOf(program string) string { return filepath.Dir(filepath.Dir(program)) }
