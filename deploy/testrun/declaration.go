package main

import (
	"errors"
	"fmt"
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/internal/testkit/tooltest"
)

// directive starts the comment line that declares how a test runs. Above TestMain,
// it applies to each test of the package.
const directive = "//skerry:test"

const validWords = "slow, quick, alone, norace, needs=TOOL,TOOL or exempt=CONDITION: REASON"

// looksLikeDirective also matches the usual misspellings.
var looksLikeDirective = regexp.MustCompile(`^//(\s*skerry:test|skerry:|\w+:test\b)`).MatchString

// declaration is what a test's directive says.
type declaration struct {
	// slow keeps a test out of make test.
	slow bool
	// quick puts a test into make test although its TestMain is declared slow.
	quick bool
	// alone runs a test while no other runs, and without the race detector.
	alone bool
	// noRace is for a test that the race detector makes too slow.
	noRace bool
	// needs has the names of tools in tooltest.Files.
	needs []string
	// exemptions has the conditions that cannot apply to the test.
	exemptions []string
}

func parseDeclaration(doc *ast.CommentGroup) (d declaration, err error) {
	if doc == nil {
		return d, nil
	}
	for _, comment := range doc.List {
		words := strings.Fields(comment.Text)
		if words[0] != directive {
			if looksLikeDirective(comment.Text) {
				return d, fmt.Errorf("%q is misspelled; start the line with %q and a space", comment.Text, directive)
			}
			continue
		}
		if len(words) == 1 {
			return d, fmt.Errorf("%s declares nothing; add %s, or remove the line", directive, validWords)
		}
		if err := d.setAll(words[1:]); err != nil {
			return d, err
		}
	}
	return d, nil
}

func (d *declaration) setAll(words []string) error {
	for i, word := range words {
		if strings.HasPrefix(word, exemptWord) {
			return d.exempt(strings.TrimPrefix(strings.Join(words[i:], " "), exemptWord))
		}
		if err := d.set(word); err != nil {
			return err
		}
	}
	return nil
}

func (d *declaration) set(word string) error {
	flags := map[string]*bool{"slow": &d.slow, "quick": &d.quick, "alone": &d.alone, "norace": &d.noRace}
	if flag := flags[word]; flag != nil {
		*flag = true
		return nil
	}
	tools, found := strings.CutPrefix(word, "needs=")
	if !found {
		return fmt.Errorf("unknown word %q; use %s", word, validWords)
	}
	for tool := range strings.SplitSeq(tools, ",") {
		if tool == "" {
			return fmt.Errorf("%q lacks a tool; separate tools with a comma and no space", word)
		}
		if tooltest.Files[tool] == nil {
			return fmt.Errorf("needs: unknown tool %q; use one of %s, or add it to tooltest.Files and deploy/scripts/setup.sh",
				tool, strings.Join(slices.Sorted(maps.Keys(tooltest.Files)), ", "))
		}
		d.needs = append(d.needs, tool)
	}
	return nil
}

// under combines a test's declaration with that of its TestMain. A test that needs a tool or runs alone is slow.
func (d declaration) under(main declaration) (declaration, error) {
	d.needs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(d.needs, main.needs))))
	d.exemptions = slices.Concat(d.exemptions, main.exemptions)
	d.alone = d.alone || main.alone
	d.noRace = d.noRace || main.noRace || d.alone
	d.slow = d.slow || d.alone || len(d.needs) > 0
	if d.quick && d.slow {
		return d, errors.New("a quick test cannot be slow, run alone or need a tool, because make test installs none; remove quick")
	}
	d.slow = d.slow || main.slow && !d.quick
	return d, nil
}
