package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// selection has the names of the tests to run, by import path.
type selection map[string][]string

func (s selection) add(p *goPackage, test string) {
	if !s.has(p, test) {
		s[p.ImportPath] = append(s[p.ImportPath], test)
	}
}

func (s selection) has(p *goPackage, test string) bool {
	return slices.Contains(s[p.ImportPath], test)
}

func (s selection) packages() []string { return slices.Sorted(maps.Keys(s)) }

// inOrder returns the selected packages in the order of all.
func (s selection) inOrder(all []*goPackage) (packages []string) {
	for _, p := range all {
		if len(s[p.ImportPath]) > 0 {
			packages = append(packages, p.ImportPath)
		}
	}
	return packages
}

// pattern returns a value for -test.run.
func (s selection) pattern(importPath string) string {
	return "^(" + strings.Join(s[importPath], "|") + ")$"
}

// selectNamed finds the tests whose whole name matches. The prefix Test is optional.
func selectNamed(all []*goPackage, name string) (selection, error) {
	pattern, err := regexp.Compile("^(Test)?(" + name + ")$")
	if err != nil {
		return nil, fmt.Errorf("RUN: %w", err)
	}
	chosen := selection{}
	var hints []string
	for _, p := range all {
		for _, f := range p.files {
			for _, test := range f.tests {
				switch matches := pattern.MatchString(test); {
				case matches && f.constraint == "":
					chosen.add(p, test)
				case matches:
					hints = slices.Insert(hints, 0, fmt.Sprintf("\n  %s in %s needs TAGS=%s", test, f.path, f.constraint))
				case strings.Contains(strings.ToLower(test), strings.ToLower(strings.TrimPrefix(name, "Test"))):
					hints = append(hints, fmt.Sprintf("\n  %s in %s is similar", test, f.path))
				}
			}
		}
	}
	if len(chosen) == 0 {
		return nil, errors.New("RUN=" + name + " matches no test; give a test's whole name, or a regular expression for it" + strings.Join(hints[:min(len(hints), 10)], ""))
	}
	return chosen, nil
}

// ranSubtest reports whether any subtest ran at the depth of a name such as TestA/b.
func ranSubtest(results []*result, name string) bool {
	return slices.ContainsFunc(results, func(r *result) bool {
		return slices.ContainsFunc(r.tests, func(t *test) bool { return strings.Count(t.name, "/") >= strings.Count(name, "/") })
	})
}
