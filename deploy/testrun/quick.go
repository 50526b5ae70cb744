package main

import (
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
)

// slowPackage matches the packages whose tests take too long to run all for one change.
var slowPackage = regexp.MustCompile(`^(cas|coordinator|runnerd|sandbox|sandbox/supervisor|e2e/\w+)$`)

// quickPlan divides the tests that a change can affect into those that run now and the rest.
type quickPlan struct {
	all  []*goPackage
	skip *regexp.Regexp // the tests that need other projects' tools
	// causes has the changed files that can affect each package's tests.
	causes map[*goPackage][]string
	chosen selection
	// elsewhere has the changed tests that need those tools or a build tag.
	elsewhere []string
}

// planQuick selects the root package's rules, the tests in changed test files, those that
// name a changed file, those of changed packages that are not slow, and some related ones.
func planQuick(all []*goPackage, files []string, skip *regexp.Regexp) *quickPlan {
	q := &quickPlan{all: all, skip: skip, causes: map[*goPackage][]string{}, chosen: selection{}}
	for _, file := range files {
		q.addCause(file)
	}
	for _, p := range all {
		whole := p.path == "." || q.changed(p) && !slowPackage.MatchString(p.path)
		for _, f := range p.files {
			direct := slices.ContainsFunc(files, func(file string) bool {
				return file == f.path || path.Ext(file) != ".go" && f.mentions(file)
			})
			for _, test := range f.tests {
				switch {
				case q.runnable(f, test) && (whole || direct):
					q.chosen.add(p, test)
				case direct:
					q.elsewhere = append(q.elsewhere, test)
				}
			}
		}
	}
	q.addRelated()
	return q
}

func (q *quickPlan) runnable(f testFile, test string) bool {
	return f.constraint == "" && !q.skip.MatchString(test)
}

func (q *quickPlan) changed(p *goPackage) bool {
	return slices.ContainsFunc(q.causes[p], func(file string) bool { return q.owner(file) == p })
}

// owner returns the closest package above a file, or nil if that is the root.
func (q *quickPlan) owner(file string) *goPackage {
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(q.all, func(p *goPackage) bool { return p.path == dir }); i >= 0 {
			return q.all[i]
		}
	}
	return nil
}

func (q *quickPlan) addCause(file string) {
	var affected []*goPackage
	switch owner := q.owner(file); {
	case file == "go.mod" || file == "go.sum":
		affected = q.all
	case owner == nil:
	case strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/"):
		affected = []*goPackage{owner}
	default:
		affected = q.users(owner)
	}
	for _, p := range affected {
		q.causes[p] = append(q.causes[p], file)
	}
}

// users returns the packages whose tests link a package, or run a program that does.
func (q *quickPlan) users(used *goPackage) (users []*goPackage) {
	links := map[string]bool{}
	inProgram := false
	for _, p := range q.all {
		if p == used || slices.Contains(p.Deps, used.ImportPath) {
			links[p.ImportPath] = true
			inProgram = inProgram || strings.HasPrefix(p.path, "cmd/")
		}
	}
	for _, p := range q.all {
		imports := slices.Concat(p.TestImports, p.XTestImports, []string{p.ImportPath})
		if inProgram && endToEnd(p) || slices.ContainsFunc(imports, func(name string) bool { return links[name] }) {
			users = append(users, p)
		}
	}
	return users
}

func endToEnd(p *goPackage) bool { return strings.HasPrefix(p.path, "e2e/") }

func (q *quickPlan) print(w io.Writer) {
	var left []string
	leftTests := 0
	for _, p := range q.all {
		chosen := q.chosen[p.ImportPath]
		rest := len(q.candidates(p))
		switch {
		case len(chosen) > 0 && rest == 0:
			fmt.Fprintf(w, "run %s: all %d\n", p.path, len(chosen))
		case len(chosen) > 0:
			fmt.Fprintf(w, "run %s: %d of %d: %s\n", p.path, len(chosen), len(chosen)+rest, strings.Join(chosen, " "))
		}
		if rest > 0 && len(q.causes[p]) > 0 {
			left = append(left, p.path)
			leftTests += rest
		}
	}
	if len(left) > 0 {
		fmt.Fprintf(w, "left to make test, test-all and test-long: %d tests that depend on the change, in %s\n", leftTests, strings.Join(left, " "))
	}
	if len(q.elsewhere) > 0 {
		fmt.Fprintf(w, "left to make test-all, test-long or bench: %s\n", strings.Join(q.elsewhere, " "))
	}
}
