// Package pyproject reads Python projects and package files from a workspace.
package pyproject

import (
	"path"
	"regexp"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/pip"
)

// Entry is a package that is named by its path in the workspace.
type Entry struct {
	// Path is clean and relative to the workspace, whose root is ".".
	Path string
	// File is true for a wheel or sdist, and false for a project directory.
	File     bool
	Editable bool
	// Extras are separated by commas.
	Extras string
}

var (
	entryPattern  = regexp.MustCompile(`^(-e\s*|--editable[=\s]\s*)?([^:@;]+?)(?:\[([^\[\]]*)\])?$`)
	filePattern   = regexp.MustCompile(`\.(?:whl|tar\.gz|tgz|zip)$`)
	pathPattern   = regexp.MustCompile(`^(?:\.\.?$|[\w.][\w .+-]*/|/)`)
	sdistPattern  = regexp.MustCompile(`^\w[\w.!+-]{0,200}$`)
	extrasPattern = regexp.MustCompile(`^(?:[A-Za-z0-9][\w.-]*(?:,[A-Za-z0-9][\w.-]*)*)?$`)
)

// Parse reads an entry of a package list. ok is false if it is not a path.
func Parse(field, text string) (e Entry, ok bool, err error) {
	m := entryPattern.FindStringSubmatch(text)
	if m == nil {
		return e, false, nil
	}
	e = Entry{Path: path.Clean(m[2]), File: filePattern.MatchString(m[2]), Editable: m[1] != "", Extras: strings.ReplaceAll(m[3], " ", "")}
	if !e.File && !e.Editable && !pathPattern.MatchString(m[2]) {
		return Entry{}, false, nil
	}
	if rest, inside := strings.CutPrefix(e.Path+"/", "/workspace/"); inside {
		e.Path = path.Clean(rest)
	}
	if err := envmgr.CheckText(field, text, envmgr.MaxSpec); err != nil {
		return e, true, err
	}
	return e, true, e.check(field)
}

func (e Entry) check(field string) error {
	refuse := func(problem, remedy string) error {
		return envmgr.Refuse(envmgr.Invalid, field, remedy, "%.80q %s", e.Path, problem)
	}
	switch {
	case path.IsAbs(e.Path) || strings.HasPrefix(e.Path+"/", "../"):
		return refuse("is outside the workspace", "give a path such as ./project")
	case !extrasPattern.MatchString(e.Extras):
		return refuse("has invalid extras", "write them as in ./project[test,docs]")
	case e.File && e.Editable:
		return refuse("is a file and cannot be editable", "remove -e, or give the project's directory")
	case e.File && strings.HasSuffix(e.Path, ".whl"):
		return pip.CheckWheel(field, path.Base(e.Path))
	case e.File && !sdistPattern.MatchString(path.Base(e.Path)):
		return refuse("is not an sdist file name", "keep the name that it was built with")
	}
	return nil
}
