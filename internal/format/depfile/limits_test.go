package depfile

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
)

func numbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

type shape struct{ name, text, limit string }

// shapes returns deep and wide files with n parts.
func shapes(n int) []shape {
	times := func(s string) string { return strings.Repeat(s, n) }
	return []shape{
		{"arrays.toml", "[project]\ndependencies=" + times("["), "100 levels"},
		{"tables.toml", "[project]\na=" + times("{a="), "100 levels"},
		{"dotted.toml", "[tool.uv.sources]\n" + times("a.") + "a=1", "100 levels"},
		{"header.toml", "[tool.uv.sources." + times("a.") + "a]", "100 levels"},
		{"quotes.toml", "[project]\na=['''x''''," + times("["), "100 levels"},
		{"wide.toml", "[project]\ndependencies=[" + times("'',") + "]", "300000 items"},
		{"keys.toml", "[project]\n" + numbered("k%d=1\n", n/10), "300000 items"},
		{"flow.yml", "dependencies: [" + times("a,") + "]", "100000 items"},
		{"block.yml", "dependencies:\n" + times("- a\n"), "100000 items"},
		{"breaks.yml", "dependencies:\n" + times("-\u0085"), "100000 items"},
		{"deep.yml", "dependencies: " + times("["), "100000 items"},
		{"documents.yml", "dependencies: []\n" + times("---\n"), "100000 items"},
		{"tags.yml", "%TAG ! " + times("x") + "\n---\ndependencies: [" + strings.Repeat("!a b,", 200) + "]", "0 %TAG"},
		{"wide.json", `{"dependencies":[` + times("0,") + "0]}", "200000 items"},
		{"deep.json", `{"Packages":` + times("["), "100 levels"},
		{"requirements.txt", times("a\n"), "20000 packages"},
		{"words.txt", times("a b "), "1 MiB per line"},
		{"explicit.txt", "@EXPLICIT\n" + times("a\n"), "20000 packages"},
		{"list.txt", "a=1=b\n" + times("a\n"), "20000 packages"},
	}
}

// allocated counts garbage too, so it does not depend on when the collector runs.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestI10DeepAndWideFilesAreRefusedBeforeDecoding(t *testing.T) {
	for _, s := range shapes(400_000) {
		var err error
		used := allocated(func() { _, err = parseText(s.name, s.text) })
		e, ok := errors.AsType[*Error](err)
		if !ok || !strings.HasPrefix(e.At, s.name+":") || !strings.Contains(e.Message, "over the limit of "+s.limit) || e.Remedy == "" {
			t.Errorf("%s: %.200v", s.name, err)
		}
		if used > 20<<20 {
			t.Errorf("%s: allocated %d MiB", s.name, used>>20)
		}
	}
}

func TestLaterYAMLDocumentsAreNotExpanded(t *testing.T) {
	var err error
	used := allocated(func() { _, err = parseText("f.yml", "dependencies: []\n---\n{"+strings.Repeat("a,", 2000)+"}") })
	if err == nil || !strings.Contains(err.Error(), "several YAML documents") || used > 20<<20 {
		t.Errorf("allocated %d MiB: %v", used>>20, err)
	}
	if _, err := parseText("f.yml", "dependencies: [a]\n---\n# nothing\n---\nnull\n"); err != nil {
		t.Error(err)
	}
}

//skerry:test slow
func TestLargeOrdinaryFilesAreAccepted(t *testing.T) {
	sum := strings.Repeat("0", 64)
	wheel := `{ url = "https://files.example/packages/` + sum + `/p-1.0-py2.py3.cp312-none-any.whl", upload-time = 2025-01-01T00:00:00Z, size = 1, hashes = { sha256 = "` + sum + "\" } },\n"
	for _, c := range []struct {
		name, text string
		packages   int
	}{
		{"pylock.toml", "lock-version = '1.0'\n" + numbered("[[packages]]\nname = 'p%d'\nversion = '1.0'\nwheels = [\n"+strings.Repeat(wheel, 50)+"]\n", 600), 600},
		{"pyproject.toml", "[project]\ndependencies = ['a']\n[tool.ruff.per-file-ignores]\n" + numbered("'src/%d.py' = ['E501', 'F401']\n", 5000), 1},
		{"environment.yml", "dependencies:\n" + numbered("  - conda-forge::p%d[version='>=1,<2', build=a] # why\n", 10_000), 10_000},
		{"requirements.txt", numbered("p%d==1.0"+strings.Repeat(" \\\n    --hash=sha256:"+sum, 2)+"\n    # via a\n", 10_000), 10_000},
		{"renv.lock", `{"Packages":{` + numbered(`"p%d":{"Version":"1","Source":"CRAN","Hash":"a","Requirements":["R","a","b","c","d"]},`, 9999) + `"z":{"Source":"CRAN"}}}`, 10_000},
	} {
		f, err := parseText(c.name, c.text)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		} else if n := len(f.Pip) + len(f.Conda) + len(f.Pinned); n != c.packages {
			t.Errorf("%s: %d packages", c.name, n)
		}
	}
}
