package skerry

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	localLink    = regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)`)
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan     = regexp.MustCompile("`[^`]+`")
	shellComment = regexp.MustCompile(`(?m) +# .*$`)
	testName     = regexp.MustCompile(`\bTest[A-Z]\w+`)
	punctuation  = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// pages returns the text of each page that matches a pattern.
func pages(t *testing.T, patterns ...string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, pattern := range patterns {
		names, _ := filepath.Glob(pattern)
		if len(names) == 0 {
			t.Errorf("no page matches %s", pattern)
		}
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all[name] = string(text)
		}
	}
	return all
}

func resolves(target, anchor string) bool {
	_, err := os.Stat(target)
	return err == nil && (anchor == "" || slices.Contains(anchors(target), anchor))
}

func TestLinksInTheManualResolve(t *testing.T) {
	for page, text := range pages(t, "*.md", "docs/*.md", "docs/*/*.md", "deploy/*/*.md", "deploy/examples/*/*.md") {
		for _, m := range localLink.FindAllStringSubmatch(text, -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if !resolves(target, m[2]) {
				t.Errorf("%s: broken link %s", page, m[0])
			}
		}
	}
}

// Errors, alerts, help and comments name pages by their path from the repository's root.
func TestPagesThatTheCodeNamesExist(t *testing.T) {
	// deploy/testrun's tests have imaginary pages.
	found, err := exec.Command("git", "grep", "--no-index", "--exclude-standard", "-IoE", `docs/[A-Za-z0-9/-]+\.md(#[a-z0-9-]+)?`, "--", ":!deploy/testrun").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(found)) {
		file, link, _ := strings.Cut(strings.TrimSpace(line), ":")
		if page, anchor, _ := strings.Cut(link, "#"); !resolves(page, anchor) {
			t.Errorf("%s names %s, which does not exist", file, link)
		}
	}
}

func TestEveryPageIsInItsIndex(t *testing.T) {
	indexes := pages(t, "README.md", "docs/*/README.md")
	for page := range pages(t, "docs/*/*.md") {
		index, link := filepath.Dir(page)+"/README.md", filepath.Base(page)
		if page == index {
			index, link = "README.md", page
		}
		if !strings.Contains(indexes[index], "]("+link+")") {
			t.Errorf("%s does not link %s", index, link)
		}
	}
	for page := range pages(t, "docs/*.md") {
		if page != "docs/design.md" {
			t.Errorf("%s is in no part of the manual; see CONTRIBUTING.md", page)
		}
	}
}

func TestTopicsBeginWithAnExample(t *testing.T) {
	for page, text := range pages(t, "docs/guides/[a-z]*.md", "docs/operate/[a-z]*.md") {
		// Readers search these pages for one message or release.
		if slices.Contains([]string{"alerts.md", "troubleshooting.md", "upgrade.md"}, filepath.Base(page)) {
			continue
		}
		introduction, _, hasExample := strings.Cut(text, "```")
		if !hasExample || len(strings.Fields(introduction)) > 100 {
			t.Errorf("%s has no example within its first 100 words", page)
		}
		if all := anchors(page); slices.Contains(all[:len(all)-1], "limits") {
			t.Errorf("%s has sections after Limits", page)
		}
	}
}

func handWrittenPages(t *testing.T) map[string]string {
	t.Helper()
	all := pages(t, "docs/*.md", "docs/*/*.md")
	maps.DeleteFunc(all, func(_, text string) bool { return strings.HasPrefix(text, "<!-- Generated") })
	return all
}

func TestEachTopicHasOnePage(t *testing.T) {
	byName := map[string]string{}
	for page := range handWrittenPages(t) {
		name := filepath.Base(page)
		if other, taken := byName[name]; taken && name != "README.md" {
			t.Errorf("%s and %s have the same topic; merge them", other, page)
		}
		byName[name] = page
	}
}

// code returns a text's code blocks without their comments, and then the code in its sentences, sorted and without repeats.
func code(text string) []string {
	blocks := codeBlock.FindAllString(shellComment.ReplaceAllString(text, ""), -1)
	spans := codeSpan.FindAllString(codeBlock.ReplaceAllString(text, ""), -1)
	slices.Sort(spans)
	return append(blocks, slices.Compact(spans)...)
}

func TestChineseReadmeHasTheEnglishCommands(t *testing.T) {
	const chinese = "README.zh-CN.md"
	all := pages(t, "README*.md", "docs/start/tutorial-*.md")
	english, _, _ := strings.Cut(all["README.md"], "\n## ")
	for _, tutorial := range []string{"agent", "environment", "npu"} {
		english += all["docs/start/tutorial-"+tutorial+".md"]
	}
	want, got := append(code(english), "nothing more"), append(code(all[chinese]), "nothing more")
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("%s has\n%s\nwhere the README's first screen and the tutorials have\n%s", chinese, got[i], want[i])
		}
	}
}

// A link can reach only the first of two equal headings.
func TestHeadingsOfAPageDiffer(t *testing.T) {
	for page := range pages(t, "*.md", "docs/*/*.md") {
		all := anchors(page)
		for i, anchor := range all {
			if slices.Contains(all[:i], anchor) {
				t.Errorf("%s has two headings for #%s", page, anchor)
			}
		}
	}
}

func TestOnlyTheTableOfReleasesHasTheirCommits(t *testing.T) {
	const list, table = "e2e/compat/testdata/releases", "docs/reference/compatibility.md"
	commits := strings.Fields(pages(t, list)[list])
	for page, text := range pages(t, "*.md", "docs/*.md", "docs/*/*.md") {
		want := 0
		if page == table {
			want = 1
		}
		for _, commit := range commits {
			if n := strings.Count(text, commit[:7]); n != want {
				t.Errorf("%s names the commit %.7s %d times, want %d; use its version from %s", page, commit, n, want, table)
			}
		}
	}
}

func TestUserPagesNameNoTests(t *testing.T) {
	for page, text := range pages(t, "README.md", "docs/*/*.md") {
		if name := testName.FindString(text); name != "" && filepath.Dir(page) != "docs/develop" {
			t.Errorf("%s names %s; move that to docs/develop or CONTRIBUTING.md", page, name)
		}
	}
}

func anchors(page string) (all []string) {
	text, _ := os.ReadFile(page)
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(string(text), ""), -1) {
		all = append(all, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return all
}
