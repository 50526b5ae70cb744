package envmgr

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// Formats of Export.
const (
	FormatLock         = "lock"
	FormatRequirements = "requirements"
	FormatExplicit     = "explicit"
	FormatRenv         = "renv"
)

// Export gives a ready revision as a file and the name that such a file has.
func Export(env Environment, rev Revision, format string) (content []byte, name string, err error) {
	if rev.State != Ready {
		return nil, "", Refuse(NotReady, "revisionId", "choose one that is ready, see skerry env history", "the revision is %s", rev.State)
	}
	switch {
	case format == "" || format == FormatLock:
		content, err = LockOf(env, rev).Encode()
		return content, "skerry.lock.json", err
	case format == FormatRequirements && env.Language == Python:
		return requirements(rev), "requirements.txt", nil
	case format == FormatExplicit && env.Manager == "conda":
		content, err = explicit(rev)
		return content, "conda-explicit.txt", err
	case format == FormatRenv && env.Language == R:
		content, err = renv(rev)
		return content, "renv.lock", err
	}
	return nil, "", Refuse(Invalid, "format", "use lock; requirements for Python, explicit for conda, renv for R", "%.40q is not a format of this environment", format)
}

// requirements is what pip freeze prints, with digests where they are known.
func requirements(rev Revision) []byte {
	var b bytes.Buffer
	for _, p := range rev.Packages {
		if p.Manager == "pip" {
			fmt.Fprintf(&b, "%s==%s\n", p.Name, p.Version)
		}
	}
	return b.Bytes()
}

func explicit(rev Revision) ([]byte, error) {
	var b bytes.Buffer
	b.WriteString("@EXPLICIT\n")
	for _, p := range rev.Packages {
		if p.Manager != "conda" {
			continue
		}
		if p.URL == "" {
			return nil, Refuse(NotReady, "format", "use lock", "where %s came from is not known", p.Name)
		}
		line := p.URL
		if p.SHA256 != "" {
			line += "#sha256:" + p.SHA256
		}
		b.WriteString(line + "\n")
	}
	return b.Bytes(), nil
}

// renv is the part of renv's lock file that says what to install.
func renv(rev Revision) ([]byte, error) {
	type repository struct{ Name, URL string }
	type entry struct{ Package, Version, Source, Repository string }
	lock := struct {
		R struct {
			Version      string
			Repositories []repository
		}
		Packages map[string]entry
	}{Packages: map[string]entry{}}
	lock.R.Version = rev.Platform.Version
	for name, url := range rev.Change.Sources.Repositories {
		lock.R.Repositories = append(lock.R.Repositories, repository{name, url})
	}
	for _, p := range rev.Packages {
		if p.Manager != "cran" {
			continue
		}
		source := "Repository"
		if strings.HasPrefix(p.Source, "Bioc") {
			source = "Bioconductor"
		}
		lock.Packages[p.Name] = entry{p.Name, p.Version, source, p.Source}
	}
	b, err := json.MarshalIndent(lock, "", "  ")
	return append(b, '\n'), err
}
