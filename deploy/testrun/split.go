package main

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

//go:embed split.txt
var splitText string

// split divides the tests between make test and make test-all. Its keys are the packages' directories.
type split map[string]*splitRule

type splitRule struct {
	only  bool // make test runs the listed tests, instead of the others
	tests []string
}

func parseSplit(text string) (split, error) {
	s := split{}
	var rule *splitRule
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		switch {
		case len(words) == 0:
		case line[0] == '\t' && rule != nil:
			rule.tests = append(rule.tests, words...)
		case len(words) == 2 && (words[1] == "only" || words[1] == "except") && s[words[0]] == nil:
			rule = &splitRule{only: words[1] == "only"}
			s[words[0]] = rule
		default:
			return nil, fmt.Errorf(`split.txt:%d: want a new directory with "only" or "except", or a tab and test names`, i+1)
		}
	}
	return s, nil
}

func (s split) isShort(p *goPackage, test string) bool {
	rule := s[p.path]
	if rule == nil {
		return !endToEnd(p)
	}
	return slices.Contains(rule.tests, test) == rule.only
}

// divide puts each test that is neither skipped nor excluded by a build tag into exactly one part.
func (s split) divide(all []*goPackage, skip *regexp.Regexp) (short, rest selection) {
	short, rest = selection{}, selection{}
	for _, p := range all {
		for _, test := range p.tests() {
			switch {
			case skip.MatchString(test):
			case s.isShort(p, test):
				short.add(p, test)
			default:
				rest.add(p, test)
			}
		}
	}
	return short, rest
}
