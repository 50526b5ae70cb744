// Package sensitivepath recognizes the paths that may hold credentials, and those that other
// programs run or trust. Runners apply it to workspaces, and clients to local directories.
// Matching ignores case, since file systems and tools may.
package sensitivepath

import (
	"path"
	"slices"
	"strings"
)

var (
	secretDirs  = []string{".ssh", ".aws", ".gnupg", ".azure", ".kube", ".docker", ".env", ".relavium", ".terraform.d", "legacy_credentials", "gcloud"}
	secretFiles = []string{".netrc", "_netrc", ".npmrc", ".pypirc", ".git-credentials", ".pgpass", ".my.cnf",
		"application_default_credentials.json", "credentials.db", "access_tokens.db",
		".gitconfig", ".dockercfg", "credentials.tfrc.json", ".terraformrc", "terraform.rc"}
	templateSuffixes = []string{".example", ".sample", ".template", ".tmpl", ".dist"}
	startupFiles     = []string{".bashrc", ".bash_profile", ".bash_login", ".bash_logout", ".profile", ".zshrc", ".zshenv", ".zprofile",
		".zlogin", ".zlogout", ".kshrc", ".cshrc", ".tcshrc", ".login", ".logout", ".inputrc", ".envrc"}
)

// Secret reports whether a path may hold credentials.
func Secret(p string) bool {
	p = strings.ToLower(p)
	return hasName(p, SecretDir) || SecretFile(path.Split(p))
}

// Trusted reports whether a path is a shell startup file or belongs to git.
func Trusted(p string) bool {
	p = strings.ToLower(p)
	_, last := path.Split(p)
	return slices.Contains(startupFiles, last) || hasName(p, func(name string) bool { return name == ".git" })
}

// Entry reports whether name makes a path in dir secret or trusted. dir is in lower case,
// with its trailing slash.
func Entry(dir, name string) bool {
	name = strings.ToLower(name)
	return name == ".git" || SecretDir(name) || SecretFile(dir, name) || slices.Contains(startupFiles, name)
}

// hasName reports whether a component of p matches.
func hasName(p string, match func(string) bool) bool {
	for name := range strings.SplitSeq(p, "/") {
		if match(name) {
			return true
		}
	}
	return false
}

// SecretDir reports a lower-case name that hides everything below it.
func SecretDir(name string) bool { return slices.Contains(secretDirs, name) }

// SecretFile takes a directory with its trailing slash and a name, in lower case.
func SecretFile(dir, name string) bool {
	switch {
	case name == "config" || name == "config.worktree": // also of submodules and linked worktrees
		return strings.HasSuffix(dir, ".git/") || strings.Contains(dir, ".git/modules/") || strings.Contains(dir, ".git/worktrees/") || strings.HasSuffix(dir, ".config/git/")
	case name == "credentials":
		return strings.HasSuffix(dir, ".config/git/")
	case strings.HasPrefix(name, ".env"):
		return !slices.Contains(templateSuffixes, path.Ext(name))
	}
	return slices.Contains(secretFiles, name)
}
