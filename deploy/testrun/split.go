package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:embed split.txt
var splitText string

// The parts of the tests. CI runs the first two.
const (
	partShort = "short" // make test
	partRest  = "rest"  // make test-all
	partSlow  = "slow"  // make test-long SUITE=slow
)

// split has the tests that split.txt lists under each heading.
type split map[heading][]string

// heading is a package's directory with "only", "except" or "slow".
type heading struct{ dir, kind string }

func parseSplit(text string) (split, error) {
	s := split{}
	var current heading
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		switch {
		case len(words) == 0:
		case line[0] == '\t' && current.dir != "":
			s[current] = append(s[current], words...)
		case len(words) == 2 && s.accepts(words[0], words[1]):
			current = heading{words[0], words[1]}
			s[current] = nil
		default:
			return nil, fmt.Errorf(`split.txt:%d: want a new directory with "only", "except" or "slow", or a tab and test names`, i+1)
		}
	}
	return s, nil
}

func (s split) has(dir, kind string) bool {
	_, found := s[heading{dir, kind}]
	return found
}

// accepts reports whether a heading is valid and contradicts no earlier one.
func (s split) accepts(dir, kind string) bool {
	if kind == "only" || kind == "except" {
		return !s.has(dir, "only") && !s.has(dir, "except")
	}
	return kind == "slow" && !s.has(dir, kind)
}

func (s split) part(p *goPackage, test string) string {
	lists := func(kind string) bool { return slices.Contains(s[heading{p.path, kind}], test) }
	switch {
	case lists("slow"):
		return partSlow
	case lists("only"):
		return partShort
	case lists("except"), s.has(p.path, "only"), endToEnd(p) && !s.has(p.path, "except"):
		return partRest
	}
	return partShort
}

// choose returns the wanted tests of some parts, except those that a build tag excludes.
func (s split) choose(all []*goPackage, parts []string, wanted func(test string) bool) selection {
	chosen := selection{}
	for _, p := range all {
		for _, test := range p.tests() {
			if wanted(test) && slices.Contains(parts, s.part(p, test)) {
				chosen.add(p, test)
			}
		}
	}
	return chosen
}
