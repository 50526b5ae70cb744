// Package pyproject reads Python projects and package files from a workspace.
package pyproject

import (
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"
	"io"
	"path"
	"regexp"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/pip"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/depfile"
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
	// Marker and Options are as in envmgr.Wheel.
	Marker, Options string
	// Hashes are the file's acceptable digests, each as "ALGORITHM:HEX" and a space.
	Hashes string
}

var (
	entryPattern  = regexp.MustCompile(`^(-e\s*|--editable[=\s]\s*)?([^:@;]+?)(?:\[([^\[\]]*)\])?(?:\s*;\s*(.*?))?(\s+(?:--[a-z]|-C).*)?$`)
	filePattern   = regexp.MustCompile(`\.(?:whl|tar(?:\.(?:gz|bz2|xz))?|tgz|zip)$`)
	pathPattern   = regexp.MustCompile(`^(?:\.\.?$|[\w.][\w .+-]*/|/)`)
	sdistPattern  = lazyre.New(`^\w[\w.!+-]{0,200}$`)
	extrasPattern = regexp.MustCompile(`^(?:[A-Za-z0-9][\w.-]*(?:,[A-Za-z0-9][\w.-]*)*)?$`)
)

// Parse reads an entry of a package list. ok is false if it is not a path.
func Parse(field, text string) (e Entry, ok bool, err error) {
	m := entryPattern.FindStringSubmatch(text)
	if m == nil {
		return e, false, nil
	}
	e = Entry{Path: path.Clean(m[2]), File: filePattern.MatchString(m[2]), Editable: m[1] != "", Extras: strings.ReplaceAll(m[3], " ", ""), Marker: m[4]}
	if !e.File && !e.Editable && !pathPattern.MatchString(m[2]) {
		return Entry{}, false, nil
	}
	if rest, inside := strings.CutPrefix(e.Path+"/", "/workspace/"); inside {
		e.Path = path.Clean(rest)
	}
	if err := envmgr.CheckText(field, text, envmgr.MaxSpec); err != nil {
		return e, true, err
	}
	err = cmp.Or(e.check(field), e.setOptions(field, m[5]))
	return e, true, err
}

func (e *Entry) setOptions(field, text string) error {
	if e.Marker != "" {
		if _, err := pip.Requirement(field, "path ; "+e.Marker); err != nil {
			return err
		}
	}
	_, options, err := depfile.CutOptions(text)
	if err != nil {
		return envmgr.Refuse(envmgr.Invalid, field, depfile.OptionRemedy, "%v", err)
	}
	for _, o := range options {
		switch {
		case o.OfPackage(), o.Name == "--only-deps" && !e.File:
			e.Options = strings.TrimSpace(e.Options + " " + o.String())
		case o.Name == "--hash" && e.File:
			e.Hashes += strings.ToLower(o.Value) + " "
		default:
			return envmgr.Refuse(envmgr.Invalid, field, "remove it", "%.80q cannot have the option %s", e.Path, o.Name)
		}
	}
	return nil
}

// Verify refuses content that has none of the entry's hashes.
func (e Entry) Verify(field string, content io.Reader) error {
	digests := map[string]hash.Hash{"sha256": sha256.New(), "sha384": sha512.New384(), "sha512": sha512.New()}
	if _, err := io.Copy(io.MultiWriter(digests["sha256"], digests["sha384"], digests["sha512"]), content); err != nil {
		return err
	}
	for algorithm, h := range digests {
		if strings.Contains(e.Hashes, fmt.Sprintf("%s:%x ", algorithm, h.Sum(nil))) {
			return nil
		}
	}
	return envmgr.Refuse(envmgr.Invalid, field, "upload the right file, or correct the hash", "hash mismatch: %.80q has sha256:%x", e.Path, digests["sha256"].Sum(nil))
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
