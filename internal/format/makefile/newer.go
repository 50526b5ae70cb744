package makefile

import (
	"maps"
	"path"
	"strings"
	"time"
)

const (
	// maxSteps limits the time and memory of NewerPrerequisites. A step handles up to stepBytes of a name.
	maxSteps  = 4_000_000
	stepBytes = 16
	// lookupSteps is the number of steps that each part of a path counts for in a call of Times.
	lookupSteps = 10
	// maxName is the longest path that Linux accepts.
	maxName = 4096
)

// compiled has the suffixes from which make's built-in rules make an object file.
var compiled = []string{".c", ".cc", ".cpp", ".C", ".f", ".F", ".s", ".S"}

// Times has the entries that count as prerequisites. Its paths are like a Tree's, but may be absolute or start with "..".
type Times interface {
	Names(dir string) []string
	// Time is zero for an entry that does not count.
	Time(file string) time.Time
}

// NewerPrerequisites takes files with a time each. For those that make is certain to rebuild because of a
// newer prerequisite, it returns that prerequisite's time.
//
// A guess would do harm: a source that gets an old time is not rebuilt, and so make ignores its new content.
// Rules in conditionals, names that only make can compute and targets without a recipe therefore have no effect.
func (t *Targets) NewerPrerequisites(files map[string]time.Time, times Times) map[string]time.Time {
	s := t.search(files, times)
	s.applyBuiltInRules(t.makeDirs)
	maps.DeleteFunc(s.found, func(file string, _ time.Time) bool { return !s.hasRecipe[file] })
	return s.found
}

// search applies the Makefiles' own rules.
func (t *Targets) search(files map[string]time.Time, times Times) *ruleSearch {
	s := &ruleSearch{tree: t.tree, times: times, candidates: files, found: map[string]time.Time{}, hasRecipe: map[string]bool{}, newest: map[string]time.Time{}}
	for _, m := range t.parsed {
		m.parser.remaining = maxExpansion * m.parser.size
		m.parser.onlyCertain = true
		for _, r := range m.parser.rules {
			s.applyRule(m.dir, m.parser, r)
		}
	}
	return s
}

// parsedMakefile is a Makefile with the files that it includes.
type parsedMakefile struct {
	dir    string
	parser *parser
}

// ruleSearch compares files with their prerequisites.
type ruleSearch struct {
	tree  Tree
	times Times
	// candidates has the files' own times, and found the time of a newer prerequisite.
	candidates, found map[string]time.Time
	// hasRecipe has the candidates that make knows how to build.
	hasRecipe map[string]bool
	// newest has the latest time of the entries that a name or a pattern stands for.
	newest map[string]time.Time
	steps  int
}

// applyRule takes a rule of the Makefile in the directory base.
func (s *ruleSearch) applyRule(base string, p *parser, r rule) {
	covers := func(string) bool { return r.hasRecipe } // make ignores a pattern rule without a recipe
	if pattern, prerequisites, isStatic := cutOutsideReferences(r.prerequisites, ":"); isStatic {
		listed := newPathSet()
		listed.addAll([]string{base}, strings.Fields(p.expand(r.targets, place{})))
		covers = func(file string) bool { return s.spendMatch(&listed, file) && listed.has(file) }
		r.targets = pattern
		r.prerequisites = prerequisites
	}
	r.prerequisites, _, _ = strings.Cut(p.expand(r.prerequisites, place{}), "|") // the times of order-only prerequisites do not count
	for target := range strings.FieldsSeq(p.expand(r.targets, place{})) {
		if !p.phony[target] && !path.IsAbs(target) && s.spend(base, target) {
			s.applyTarget(base, path.Join(base, target), r, covers)
		}
	}
}

func (s *ruleSearch) applyBuiltInRules(makeDirs map[string]bool) {
	for file := range s.candidates {
		suffix := path.Ext(file)
		sources := builtIn[suffix]
		if suffix == ".o" {
			sources = compiled
		}
		if len(sources) == 0 || topmost(file, makeDirs) == "" {
			continue
		}
		for _, source := range sources {
			if source = strings.TrimSuffix(file, suffix) + source; s.exists(source) {
				s.hasRecipe[file] = true
				s.compare(file, s.timeOf(source))
			}
		}
	}
}

// applyTarget checks the candidates that one name or pattern stands for. The rule's prerequisites are expanded.
// A pattern stands only for the files that the rule covers.
func (s *ruleSearch) applyTarget(base, target string, r rule, covers func(file string) bool) {
	prefix, suffix, hasStem := strings.Cut(target, "%")
	if !hasStem {
		s.check(target, base, r, "")
		return
	}
	for file := range s.candidates {
		if !s.spend(target) {
			return
		}
		rest, hasPrefix := strings.CutPrefix(file, prefix)
		stem, hasSuffix := strings.CutSuffix(rest, suffix)
		if hasPrefix && hasSuffix && covers(file) && s.patternApplies(base, r, stem) {
			s.check(file, base, r, stem)
		}
	}
}

// patternApplies reports whether the prerequisites exist that a pattern rule derives from a stem. Otherwise make skips the rule.
func (s *ruleSearch) patternApplies(base string, r rule, stem string) bool {
	if !s.spend(r.prerequisites) {
		return false
	}
	for word := range strings.FieldsSeq(r.prerequisites) {
		isMissing := strings.Contains(word, "%") && !s.exists(prerequisitePath(base, word, stem))
		if isMissing || strings.Contains(word, noFile) {
			return false
		}
	}
	return true
}

func prerequisitePath(base, word, stem string) string {
	word = strings.Replace(word, "%", stem, 1)
	if path.IsAbs(word) {
		return word
	}
	return path.Join(base, word)
}

// check compares a file with the expanded prerequisites of one rule.
func (s *ruleSearch) check(file, base string, r rule, stem string) {
	if _, ok := s.candidates[file]; !ok {
		return
	}
	if r.hasRecipe {
		s.hasRecipe[file] = true
	}
	if !s.found[file].IsZero() || !s.spend(r.prerequisites) {
		return
	}
	for word := range strings.FieldsSeq(r.prerequisites) {
		if strings.Contains(word, noFile) || matchesAll(word) || len(word) > maxName {
			continue
		}
		if !s.spend(base, word, stem) || s.compare(file, s.newestOf(prerequisitePath(base, word, stem))) {
			return
		}
	}
}

// compare reports whether a prerequisite is newer than a candidate, and then notes that in found.
func (s *ruleSearch) compare(file string, prerequisite time.Time) bool {
	if !prerequisite.After(s.candidates[file]) {
		return false
	}
	s.found[file] = prerequisite
	return true
}

// exists asks Times too, because that can see outside the tree.
func (s *ruleSearch) exists(file string) bool {
	if !s.spendLookup(file) {
		return false
	}
	return s.tree.Has(file) || !s.times.Time(file).IsZero()
}

// newestOf returns the latest time of the entries that match a pattern of the shell.
func (s *ruleSearch) newestOf(pattern string) time.Time {
	newest, known := s.newest[pattern]
	if known {
		return newest
	}
	for _, file := range s.glob(pattern) {
		if modified := s.timeOf(file); modified.After(newest) {
			newest = modified
		}
	}
	if s.spendLookup(pattern) {
		s.newest[pattern] = newest
	}
	return newest
}

func (s *ruleSearch) timeOf(file string) time.Time {
	if !s.spendLookup(file) {
		return time.Time{}
	}
	return s.times.Time(file)
}

// glob is fs.Glob with a limit on its work. It returns a name without wildcards as it is.
func (s *ruleSearch) glob(pattern string) []string {
	if !strings.ContainsAny(pattern, "*?[") {
		return []string{pattern}
	}
	if !s.spend(pattern) {
		return nil
	}
	var found []string
	last := path.Base(pattern)
	for _, dir := range s.glob(path.Dir(pattern)) {
		if !s.spendLookup(dir) {
			break
		}
		for _, name := range s.times.Names(dir) {
			if !s.spend(dir, name, last) {
				break
			}
			if ok, _ := path.Match(last, name); ok { // a malformed pattern matches nothing
				found = append(found, path.Join(dir, name))
			}
		}
	}
	return found
}

// spend counts one step over some texts, and reports whether the search may continue.
func (s *ruleSearch) spend(texts ...string) bool {
	s.steps++
	for _, text := range texts {
		s.steps += len(text) / stepBytes
	}
	return s.steps <= maxSteps
}

func (s *ruleSearch) spendMatch(set *pathSet, file string) bool {
	s.steps += len(set.patterns)
	return s.spend(file)
}

func (s *ruleSearch) spendLookup(file string) bool {
	s.steps += lookupSteps * (1 + strings.Count(file, "/"))
	return s.spend(file)
}
