package depfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// modelEdge applies to the minor versions of Python 3 from From up to Below.
type modelEdge struct{ Owner, To, From, Below int }

func (e modelEdge) marker() string {
	return fmt.Sprintf(`"python_version >= '3.%d' and python_version < '3.%d'"`, e.From, e.Below)
}

const modelPackages, modelMinors = 7, 40

// needed is the model: a search for one version of Python. Package 0 is the project.
func needed(edges []modelEdge, minor int) map[int]bool {
	found := map[int]bool{0: true}
	for range modelPackages {
		for _, e := range edges {
			if found[e.Owner] && e.From <= minor && minor < e.Below {
				found[e.To] = true
			}
		}
	}
	return found
}

// modelLocks returns the graph as uv.lock, and as a lock of Poetry 1, each with its neighbor.
func modelLocks(edges []modelEdge) [][2]string {
	uv, poetry, manifest := "version = 1\nrequires-python = '>=3'\n", "metadata = {lock-version = '2.0', content-hash = 'x'}\n", ""
	for owner := range modelPackages {
		list, table := "", ""
		for to := range modelPackages {
			specs := ""
			for _, e := range edges {
				if e.Owner == owner && e.To == to {
					list += fmt.Sprintf("{name = 'p%d', marker = %s},", to, e.marker())
					specs += fmt.Sprintf("{version = '*', markers = %s},", e.marker())
				}
			}
			table += fmt.Sprintf("p%d = [%s]\n", to, specs)
		}
		head := fmt.Sprintf("[[package]]\nname = 'p%d'\nversion = '1'\n", owner)
		if owner == 0 {
			uv += head + "source.virtual = '.'\ndependencies = [" + list + "]\n"
			manifest = "pyproject.toml=[tool.poetry]\nname = 'p0'\n[tool.poetry.dependencies]\n" + table
			continue
		}
		uv += head + "source.registry = 'https://i.example'\ndependencies = [" + list + "]\n"
		poetry += head + "[package.dependencies]\n" + table
	}
	return [][2]string{{uv, ""}, {poetry, manifest}}
}

func installedFor(t *rapid.T, f *File, minor int) map[int]bool {
	found := map[int]bool{0: true}
	for _, e := range f.Pip {
		_, marker, _ := strings.Cut(e.Text, " ; ")
		holds, err := newMarkers(&budget{}).parse("f", marker)
		if err != nil {
			t.Fatal(err)
		}
		if holds(scope{starts: []python{{3, minor, 1}}}).has(0) {
			found[int(e.Text[1]-'0')] = true
		}
	}
	return found
}

func TestOneWalkEqualsASearchForEachPython(t *testing.T) {
	edge := rapid.Custom(func(t *rapid.T) modelEdge {
		pkg, minor := rapid.IntRange(0, modelPackages-1), rapid.IntRange(0, modelMinors)
		limits := []int{minor.Draw(t, "limit"), minor.Draw(t, "limit")}
		return modelEdge{pkg.Draw(t, "owner"), pkg.Draw(t, "to"), slices.Min(limits), slices.Max(limits)}
	})
	rapid.Check(t, func(t *rapid.T) {
		edges := rapid.SliceOfN(edge, 10, 40).Draw(t, "edges")
		for minor := range modelMinors { // these add more ranges than one word has bits
			edges = append(edges, modelEdge{From: minor, Below: minor})
		}
		minor := rapid.IntRange(0, modelMinors).Draw(t, "minor")
		for _, lock := range modelLocks(edges) {
			f, err := parseBeside(lock[0], lock[1], "")
			if err != nil {
				t.Fatal(err)
			}
			if got, want := fmt.Sprint(installedFor(t, f, minor)), fmt.Sprint(needed(edges, minor)); got != want {
				t.Fatalf("got %s, want %s, from:\n%s", got, want, lock[0])
			}
		}
	})
}
