package main

import (
	"path"
	"slices"
	"strings"
)

// edits describes a change in terms of definitions. Comments, spacing and moves within a package are no edits.
type edits struct {
	// definitions are new or different, or they are test code that names a changed data file.
	definitions []*definition
	// packages have an edited or deleted definition, or a changed data file.
	packages []*goPackage
	// files has the Go files with an edited or deleted definition, and all other changed files.
	files []string
}

func findEdits(all []*goPackage, c change) (e edits) {
	var data []string
	sources := map[*goPackage][]string{}
	for _, file := range c.files {
		p := owner(all, file)
		if p != nil && path.Ext(file) == ".go" && path.Dir(file) == p.path {
			sources[p] = append(sources[p], file)
		} else if file != landedFile {
			data = append(data, file)
		}
	}
	e.files = slices.Clone(data)
	for _, p := range all {
		edited, files := compare(p, sources[p], c.before)
		e.files = append(e.files, files...)
		ownsData := slices.ContainsFunc(data, func(file string) bool { return owner(all, file) == p && path.Ext(file) != ".md" })
		if len(files) > 0 || ownsData && p.path != "." {
			e.packages = append(e.packages, p)
		}
		for _, d := range p.definitions() {
			if slices.Contains(edited, d) || isTestCode(d.file.path) && d.mentions(data) {
				e.definitions = append(e.definitions, d)
			}
		}
	}
	return e
}

// owner returns the closest package above a file, or nil.
func owner(all []*goPackage, file string) (closest *goPackage) {
	for _, p := range all {
		above := p.path == "." || strings.HasPrefix(file, p.path+"/")
		if above && (closest == nil || len(p.Dir) > len(closest.Dir)) {
			closest = p
		}
	}
	return closest
}

// compare returns the new and different definitions in some files of a package.
// It also returns their files, and those that have lost a definition.
func compare(p *goPackage, files []string, before string) (edited []*definition, editedFiles []string) {
	var earlier []*definition
	for _, file := range files {
		// All definitions of a file are new if its earlier form is missing or invalid.
		if text, err := git("cat-file", "blob", before+":"+file); err == nil {
			if f, err := parseSource(file, text); err == nil {
				earlier = append(earlier, f.definitions...)
			}
		}
	}
	for _, d := range p.definitions() {
		if !slices.Contains(files, d.file.path) {
			continue
		}
		if i := slices.IndexFunc(earlier, d.behavesAs); i >= 0 {
			earlier = slices.Delete(earlier, i, i+1)
		} else {
			edited = append(edited, d)
		}
	}
	for _, d := range slices.Concat(edited, earlier) {
		editedFiles = append(editedFiles, d.file.path)
	}
	slices.Sort(editedFiles)
	return edited, slices.Compact(editedFiles)
}

// behavesAs is true if a definition has the code of an earlier one, and still declares all its tools.
func (d *definition) behavesAs(earlier *definition) bool {
	if d.name != earlier.name || d.file.constraint != earlier.file.constraint {
		return false
	}
	lostTool := slices.ContainsFunc(earlier.declared.needs, func(tool string) bool { return !slices.Contains(d.declared.needs, tool) })
	return !lostTool && d.code() == earlier.code()
}

// functionsFor returns a function itself, or the package's functions that use a type, constant or variable.
func functionsFor(p *goPackage, d *definition) (functions []*definition) {
	if d.function() != nil {
		return []*definition{d}
	}
	for _, user := range p.definitions() {
		if user.function() != nil && user.uses(d.name) {
			functions = append(functions, user)
		}
	}
	return functions
}

// tests returns the ids of the edited tests, and of those that use an edited value of their test files.
func (e edits) tests(all []*goPackage) map[string]bool {
	ids := map[string]bool{}
	for _, d := range e.definitions {
		if !d.file.isTest() {
			continue
		}
		for _, function := range functionsFor(owner(all, d.file.path), d) {
			if function.isTest() {
				ids[function.id()] = true
			}
		}
	}
	return ids
}
