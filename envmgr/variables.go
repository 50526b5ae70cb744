package envmgr

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/internal/format/depfile"
)

// Variables are what a command is told of the environment that it sees at
// PrefixDir, beside PATH. Its own values override them.
func Variables(env Environment) map[string]string {
	v := map[string]string{"LC_ALL": "C.UTF-8"}
	switch {
	case env.Language == R && env.Manager == "conda": // cran's layer comes first
		v["R_LIBS"] = PrefixDir + "/lib/R/site-library:" + PrefixDir + "/lib/R/library"
	case env.Language == R:
		v["R_LIBS"] = PrefixDir + "/lib/R/library"
	case env.Manager == "pip" || env.Manager == "uv":
		v["VIRTUAL_ENV"] = PrefixDir
	}
	if env.Manager == "conda" {
		v["CONDA_PREFIX"] = PrefixDir
	}
	if env.Language == Python {
		v["PYTHONNOUSERSITE"] = "1"
	}
	return v
}

// Limits of a revision's activation variables.
const (
	maxVariables     = 256
	maxVariableBytes = 64 << 10
)

var (
	variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	// reservedVariable matches what the sandbox sets for each command, and the
	// backups that only deactivation reads.
	reservedVariable = regexp.MustCompile(`^(HOME|USER|LOGNAME|SHELL|TMPDIR|GOMAXPROCS|PYTHON_CPU_COUNT|(?i:(https?|all|no)_proxy)|(SKERRY|CONDA_BACKUP)_.*|.*_(CONDA_BACKUP|VISIBLE_DEVICES|NUM_THREADS|MAX_THREADS))$`)
)

// CommandVariables returns Variables(env) and the revision's activation variables.
func CommandVariables(env Environment, rev Revision) map[string]string {
	v := allowedVariables(rev.Variables)
	maps.Copy(v, Variables(env))
	if slices.ContainsFunc(rev.Packages, isRPackage) {
		// renv's activate.R would download renv, and hide the environment's library behind the project's.
		// When it is off, it loads the user's profile, which it otherwise does not.
		v["RENV_CONFIG_AUTOLOADER_ENABLED"], v["RENV_CONFIG_USER_PROFILE"] = "FALSE", "FALSE"
	}
	maps.Copy(v, declarable(rev.Declared))
	return v
}

func isRPackage(p Package) bool {
	if p.Manager == "conda" {
		return p.Name != "r-base" && (strings.HasPrefix(p.Name, "r-") || strings.HasPrefix(p.Name, "bioconductor-"))
	}
	return p.Manager == "cran"
}

var threadCount = regexp.MustCompile(`^[A-Z0-9_]+_(NUM|MAX)_THREADS$`)

// declarable returns the variables that a file may set: those that a package may, and thread counts.
func declarable(declared map[string]string) map[string]string {
	v := allowedVariables(declared)
	for name, value := range declared {
		if threadCount.MatchString(name) && !strings.HasPrefix(name, "SKERRY_") && !strings.ContainsRune(value, 0) {
			v[name] = value
		}
	}
	return v
}

// declareVariables sets Declared from the revision's parent, which may be nil, and its change.
func (r *Revision) declareVariables(parent *Revision) error {
	all := map[string]string{}
	switch c := r.Change; {
	case c.Ship != nil:
		maps.Copy(all, c.Ship.Declared)
	case c.Lock != nil:
		maps.Copy(all, c.Lock.Variables)
	case parent != nil:
		maps.Copy(all, parent.Declared)
	}
	maps.Copy(all, r.Change.Variables)
	if err := checkVariables("variables", all); err != nil || len(all) == 0 {
		return err
	}
	r.Declared = declarable(all)
	return nil
}

// commandPath is the PATH of a command in an environment, unless a package changes it.
const commandPath = PrefixDir + "/bin:/usr/local/bin:/usr/bin:/bin"

// activate adds the variables of the change's Activation to Declared. They extend those
// of the packages, and not earlier declared ones, so a repeated install changes nothing.
func (r *Revision) activate(env Environment) error {
	if len(r.Change.Activation) == 0 {
		return nil
	}
	outer := map[string]string{"PATH": commandPath}
	maps.Copy(outer, CommandVariables(env, Revision{Variables: r.Variables}))
	set, err := depfile.Assign(r.Change.Activation, outer)
	if err != nil {
		return Refuse(OverLimit, "activation.env", "set some for each command instead", "%v", err)
	}
	all := map[string]string{}
	maps.Copy(all, r.Declared)
	maps.Copy(all, set)
	if err := checkVariables("activation.env", all); err != nil {
		return err
	}
	r.Declared = declarable(all)
	return nil
}

func checkVariables(field string, v map[string]string) error {
	if len(v) > maxVariables || sizeOf(v) > maxVariableBytes {
		return limit(field, fmt.Sprintf("%d variables or %d bytes of them", maxVariables, maxVariableBytes), "set some for each command instead")
	}
	return nil
}

func sizeOf(v map[string]string) (size int) {
	for name, value := range v {
		size += len(name) + len(value)
	}
	return size
}

// allowedVariables returns the variables that a package may set. PATH must keep the
// environment's programs, and must not depend on the working directory.
func allowedVariables(captured map[string]string) map[string]string {
	v := map[string]string{}
	for name, value := range captured {
		if variableName.MatchString(name) && !reservedVariable.MatchString(name) && !strings.ContainsRune(value, 0) {
			v[name] = value
		}
	}
	dirs := slices.DeleteFunc(strings.Split(v["PATH"], ":"), func(dir string) bool { return !path.IsAbs(dir) })
	if v["PATH"] = strings.Join(dirs, ":"); !slices.Contains(dirs, PrefixDir+"/bin") {
		delete(v, "PATH")
	}
	return v
}

// setVariables records captured variables, which are untrusted.
func (r *Revision) setVariables(captured map[string]string) error {
	v := allowedVariables(captured)
	if size := sizeOf(v); len(v) > maxVariables || size > maxVariableBytes {
		return fail("check", CheckFailed, "leave out the package whose script in etc/conda/activate.d sets them",
			"activation sets %d variables of %d bytes; the limits are %d and %d", len(v), size, maxVariables, maxVariableBytes)
	}
	r.Variables = v
	return nil
}
