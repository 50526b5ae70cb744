package workspace

import (
	"path"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

// The floor: names that hold credentials are refused by read calls, so that an
// agent that was tricked cannot pass them on; shell start-up files and git's
// internals are refused by write calls too, since other programs run them.
// Matching ignores case, since file systems and tools may. The floor guards
// against mistakes and injections; code in the sandbox can read its own files.
var (
	secretDirs  = []string{".ssh", ".aws", ".gnupg", ".azure", ".kube", ".docker", ".env", ".relavium", ".terraform.d", "legacy_credentials", "gcloud"}
	secretFiles = []string{".netrc", "_netrc", ".npmrc", ".pypirc", ".git-credentials", ".pgpass", ".my.cnf",
		"application_default_credentials.json", "credentials.db", "access_tokens.db",
		".gitconfig", ".dockercfg", "credentials.tfrc.json", ".terraformrc", "terraform.rc"}
	templateSuffixes = []string{".example", ".sample", ".template", ".tmpl", ".dist"}
	startupFiles     = []string{".bashrc", ".bash_profile", ".bash_login", ".bash_logout", ".profile", ".zshrc", ".zshenv", ".zprofile",
		".zlogin", ".zlogout", ".kshrc", ".cshrc", ".tcshrc", ".login", ".logout", ".inputrc", ".envrc"}
)

// CheckRead refuses a path that names credentials. Give it the resolved path as
// well as the one asked for, so that a symlink is no way around.
func (f Floor) CheckRead(field, p string) error {
	if f.AllowSecrets {
		return nil
	}
	return f.checkSecret(field, p)
}

// CheckWrite refuses credentials, git's internals and shell start-up files.
func (f Floor) CheckWrite(field, p string) error {
	if !f.AllowSecrets {
		if err := f.checkSecret(field, p); err != nil {
			return err
		}
	}
	p = strings.ToLower(p)
	if _, last := path.Split(p); slices.Contains(startupFiles, last) || hasName(p, func(name string) bool { return name == ".git" }) {
		return sensitive(field, "is run or trusted by other programs", "let a command in the sandbox write it")
	}
	return nil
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

// Floor is the operator's choice; the zero value refuses.
type Floor struct {
	// AllowSecrets lifts the refusal of credential names.
	AllowSecrets bool
}

func (Floor) checkSecret(field, p string) error {
	p = strings.ToLower(p)
	if hasName(p, secretDir) || secretFile(path.Split(p)) {
		return mayHoldSecrets(field)
	}
	return nil
}

func mayHoldSecrets(field string) error {
	return sensitive(field, "may hold credentials", "ask the operator to allow it (allow_secret_paths)")
}

// secretDir reports a lower-case name that hides everything below it.
func secretDir(name string) bool { return slices.Contains(secretDirs, name) }

// secretFile takes a directory with its trailing slash and a name, in lower case.
func secretFile(dir, name string) bool {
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

func sensitive(field, why, remedy string) error {
	e := problem.New(connect.CodePermissionDenied, problem.PathSensitive, remedy, "this name %s", why)
	e.Field = field
	return e
}
