package main

import (
	"cmp"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Nearly every change reaches a program, and so every end-to-end test. These limits keep
// make quick short: such a test takes seconds of CPU time, and so does linking a package.
const (
	relatedInChangedPackage = 12
	relatedInImporters      = 8
	relatedEndToEnd         = 8
	relatedPackages         = 2 // of importers, and of end-to-end tests
)

// topics has the words that tests use for a package whose own name they lack.
var topics = map[string]string{
	"bubblewrap":  "conformance sealed",
	"cgroup":      "memory cpu limit",
	"egress":      "network",
	"launch":      "prepared verdict",
	"layer":       "instance layer",
	"sandboxinit": "instance verdict",
	"seccomp":     "escape sealed system call",
	"shim":        "instance verdict",
	"toolhost":    "tool worker",
}

// vagueWords are in too many paths to say what a change is about.
var vagueWords = []string{"test", "internal", "skerry", "sandbox", "coordinator", "runnerd"}

// candidate is a test that is not selected yet.
type candidate struct {
	pkg  *goPackage
	file string
	test string
	// score grows with the words that the test shares with the paths of changed files.
	score float64
}

func (q *quickPlan) candidates(p *goPackage) (all []candidate) {
	for _, f := range p.files {
		for _, test := range f.tests {
			if q.runnable(f, test) && !q.chosen.has(p, test) {
				all = append(all, candidate{pkg: p, file: f.path, test: test})
			}
		}
	}
	return all
}

// addRelated selects the affected tests whose names are most like those of the changed files.
func (q *quickPlan) addRelated() {
	rarity := wordRarity(q.all)
	var importers, programs []candidate
	for _, p := range q.all {
		causes := slices.DeleteFunc(slices.Clone(q.causes[p]), p.isTestedAlone)
		scored := score(q.candidates(p), causes, rarity)
		switch {
		case slices.ContainsFunc(causes, func(file string) bool { return q.owner(file) == p }):
			q.addBest(scored, relatedInChangedPackage)
		case len(causes) == 0:
		case endToEnd(p):
			programs = append(programs, scored...)
		default:
			importers = append(importers, scored...)
		}
	}
	q.addBest(importers, relatedInImporters)
	q.addBest(programs, relatedEndToEnd)
}

// isTestedAlone is true for a test file, unless it only has helpers for other tests.
func (p *goPackage) isTestedAlone(file string) bool {
	return slices.ContainsFunc(p.files, func(f testFile) bool {
		return f.path == file && (len(f.tests) > 0 || f.constraint != "")
	})
}

// addBest leaves out tests with less than half of the best score.
func (q *quickPlan) addBest(all []candidate, limit int) {
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.score, a.score) })
	packages := map[*goPackage]bool{}
	for _, c := range all {
		if limit == 0 || c.score < all[0].score/2 {
			return
		}
		if packages[c.pkg] || len(packages) < relatedPackages {
			packages[c.pkg] = true
			q.chosen.add(c.pkg, c.test)
			limit--
		}
	}
}

func score(all []candidate, causes []string, rarity map[string]float64) []candidate {
	// A package's name says more about a change than a file's, such as start.go.
	var changed []string
	for _, file := range causes {
		packageName := path.Base(path.Dir(file))
		topic := cmp.Or(topics[packageName], packageName)
		changed = append(changed, file, topic, topic)
	}
	weights := map[string]float64{}
	for _, name := range changed {
		for _, word := range pathWords(name, rarity) {
			weights[word]++
		}
	}
	for i, c := range all {
		for _, word := range slices.Concat(words(c.test), pathWords(strings.TrimPrefix(c.file, c.pkg.path), rarity), words(path.Base(c.pkg.path))) {
			all[i].score += math.Sqrt(weights[word]) * rarity[word]
		}
	}
	return all
}

// wordRarity has the inverse document frequency of each word in the names of tests.
func wordRarity(all []*goPackage) map[string]float64 {
	rarity := map[string]float64{}
	tests := 0.0
	for _, p := range all {
		for _, f := range p.files {
			for _, test := range f.tests {
				tests++
				for _, word := range words(test) {
					rarity[word]++
				}
			}
		}
	}
	for word, count := range rarity {
		rarity[word] = math.Log(1 + tests/count)
	}
	return rarity
}

var (
	capitalized = regexp.MustCompile(`[A-Z][a-z]+`)
	wordPattern = regexp.MustCompile(`[a-z][a-z0-9]{2,}`)
)

// words splits a name into distinct words in lower case, without a plural's s.
func words(name string) (all []string) {
	spaced := capitalized.ReplaceAllString(name, " $0 ")
	for _, word := range wordPattern.FindAllString(strings.ToLower(spaced), -1) {
		word = strings.TrimSuffix(word, "s")
		if !slices.Contains(vagueWords, word) && !slices.Contains(all, word) {
			all = append(all, word)
		}
	}
	return all
}

// pathWords also splits a name such as imagestore after the longest known word.
func pathWords(name string, known map[string]float64) (all []string) {
	for _, word := range words(name) {
		end := len(word)
		for end > 3 && known[word[:end]] == 0 {
			end--
		}
		all = append(all, word[:end], word[end:])
	}
	return all
}
