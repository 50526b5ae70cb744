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

// NewerPrerequisites takes files with a time each. For those that a rule has as the target of a newer
// prerequisite, it returns that prerequisite's time. Rules that only make can read have no effect.
func (t *Targets) NewerPrerequisites(files map[string]time.Time, times Times) map[string]time.Time {
	s := ruleSearch{times: times, candidates: maps.Clone(files), found: map[string]time.Time{}, newest: map[string]time.Time{}}
	for _, m := range t.parsed {
		m.parser.remaining = maxExpansion * m.parser.size
		for _, r := range m.parser.rules {
			s.applyRule(m.dir, m.parser, r)
		}
	}
	s.applyBuiltInRules(t.makeDirs)
	return s.found
}

// parsedMakefile is a Makefile with the files that it includes.
type parsedMakefile struct {
	dir    string
	parser *parser
}

// ruleSearch compares files with their prerequisites.
type ruleSearch struct {
	times Times
	// candidates has the files for which no newer prerequisite is found yet.
	candidates, found map[string]time.Time
	// newest has the latest time of the entries that a name or a pattern stands for.
	newest map[string]time.Time
	steps  int
}

func (s *ruleSearch) applyRule(base string, p *parser, r rule) {
	targets, prerequisites := r.targets, r.prerequisites
	if at := indexOutsideReferences(prerequisites, ":"); at >= 0 { // a static pattern rule
		targets, prerequisites = prerequisites[:at], prerequisites[at+1:]
	}
	prerequisites, _, _ = strings.Cut(p.expand(prerequisites, place{}), "|") // the times of order-only prerequisites do not count
	for target := range strings.FieldsSeq(p.expand(targets, place{})) {
		if !p.phony[target] && !matchesAll(target) && !path.IsAbs(target) && s.spend(base, target) {
			s.applyTarget(base, path.Join(base, target), prerequisites)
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
			s.compare(file, s.timeOf(strings.TrimSuffix(file, suffix)+source))
		}
	}
}

// applyTarget checks the candidates that one name or pattern stands for.
func (s *ruleSearch) applyTarget(base, target, prerequisites string) {
	prefix, suffix, hasStem := strings.Cut(target, "%")
	if !hasStem && !strings.Contains(target, anyText) {
		s.check(target, base, prerequisites, "")
		return
	}
	parts := strings.Split(target, anyText)
	for file := range s.candidates {
		if !s.spend(target) {
			return
		}
		if !hasStem && matches(parts, file) {
			s.check(file, base, prerequisites, "")
		}
		if rest, ok := strings.CutPrefix(file, prefix); ok && hasStem && strings.HasSuffix(rest, suffix) {
			s.check(file, base, prerequisites, strings.TrimSuffix(rest, suffix))
		}
	}
}

// check compares a file with the expanded prerequisites of one rule.
func (s *ruleSearch) check(file, base, prerequisites, stem string) {
	if _, ok := s.candidates[file]; !ok || !s.spend(prerequisites) {
		return
	}
	for word := range strings.FieldsSeq(prerequisites) {
		if matchesAll(word) || len(word) > maxName {
			continue
		}
		if !s.spend(base, word, stem) {
			return
		}
		word = strings.Replace(word, "%", stem, 1)
		if !path.IsAbs(word) {
			word = path.Join(base, word)
		}
		if s.compare(file, s.newestOf(word)) {
			return
		}
	}
}

// compare reports whether a prerequisite is newer than a candidate, and then moves that to found.
func (s *ruleSearch) compare(file string, prerequisite time.Time) bool {
	modified, ok := s.candidates[file]
	if !ok || !prerequisite.After(modified) {
		return false
	}
	s.found[file] = prerequisite
	delete(s.candidates, file)
	return true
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

func (s *ruleSearch) spendLookup(file string) bool {
	s.steps += lookupSteps * (1 + strings.Count(file, "/"))
	return s.spend(file)
}
