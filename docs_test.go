package skerry

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	localLink   = regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation = regexp.MustCompile(`[^\w -]`)
)

func TestLinksInTheManualResolve(t *testing.T) {
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/reference/*.md", "deploy/*/*.md"} {
		pages, _ := filepath.Glob(pattern)
		if len(pages) == 0 {
			t.Errorf("no page matches %s", pattern)
		}
		for _, page := range pages {
			text, _ := os.ReadFile(page)
			for _, m := range localLink.FindAllStringSubmatch(string(text), -1) {
				target := page
				if m[1] != "" {
					target = filepath.Join(filepath.Dir(page), m[1])
				}
				if _, err := os.Stat(target); err != nil || m[2] != "" && !slices.Contains(anchors(target), m[2]) {
					t.Errorf("%s: broken link %s", page, m[0])
				}
			}
		}
	}
}

func TestTheREADMELinksEveryPage(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, _ := filepath.Glob("docs/*.md")
	for _, page := range pages {
		if !strings.Contains(string(readme), "]("+page+")") {
			t.Errorf("README.md does not link %s; add it to the table of pages", page)
		}
	}
}

func TestUserPagesNameNoTests(t *testing.T) {
	pages, _ := filepath.Glob("docs/*.md")
	for _, page := range append(pages, "README.md") {
		text, _ := os.ReadFile(page)
		name := regexp.MustCompile(`\bTest[A-Z]\w+`).Find(text)
		if name != nil && !slices.Contains([]string{"design.md", "profiling.md"}, filepath.Base(page)) {
			t.Errorf("%s names %s; move that to docs/develop/profiling.md or CONTRIBUTING.md", page, name)
		}
	}
}

func anchors(page string) (all []string) {
	text, _ := os.ReadFile(page)
	for _, m := range heading.FindAllStringSubmatch(string(text), -1) {
		all = append(all, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return all
}
