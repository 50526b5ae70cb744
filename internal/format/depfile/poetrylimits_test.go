package depfile

import (
	"io/fs"
	"strings"
	"testing"
)

// longConstraint is as long as one may be, with a clause in every second byte. It allows only version 0.
var longConstraint = strings.Repeat("0|", 990) + "0"

func poetryPackageText(name, version, more string) string {
	return "[[package]]\nname = '" + name + "'\nversion = '" + version + "'\nfiles = [{file = 'f.zip', hash = 'sha256:aa'}]\n" + more + "\n"
}

func poetryShapes() map[string]string {
	versions := func(more string) string { return numbered(poetryPackageText("b", "%d", more), 300) }
	app := func(dependency, more string) string {
		return poetryPackageText("a", "1", "dependencies.b = "+dependency+"\n"+more)
	}
	extras := "[package.extras]\n" + numbered("e%d = ['b']\n", 2000)
	one := poetryPackageText("b", "0", "")
	return map[string]string{
		"a constraint for many versions": app("'"+longConstraint+"'", "") + versions(""),
		"a constraint for many extras":   app("{version = '"+longConstraint+"', optional = true}", extras) + one,
		"many constraints":               app("["+numbered("'"+longConstraint+"|%d',", 400)+"]", "") + one,
		"a Python for many extras":       app("{python = '"+longConstraint+"', optional = true}", extras) + one,
		"a Python for many versions":     app("'*'", "") + versions("python-versions = '"+longConstraint+"'"),
	}
}

// A parse allocates for each clause, so its memory stands for its time on any machine.
// The race detector empties the pools of regexp, which then allocates far more.
//
//skerry:test norace
func TestI10LongPoetryConstraintsArePaidFor(t *testing.T) {
	const left = maxWork / 10
	for name, packages := range poetryShapes() {
		text := packages + "[metadata]\nlock-version = '2.0'\npython-versions = '*'\ncontent-hash = 'a'\n"
		p := Request{Exists: func(string) bool { return true }}.newParser(t.Context(), "poetry.lock", func(name string) ([]byte, error) {
			if name != "pyproject.toml" {
				return nil, fs.ErrNotExist
			}
			return []byte("[tool.poetry.dependencies]\na = '*'"), nil
		})
		p.budget.used = maxWork - left
		var err error
		used := allocated(func() { err = p.parse(text) })
		t.Logf("%s: %d MiB, %.100v", name, used>>20, err)
		if err != nil && !strings.Contains(err.Error(), "million steps") {
			t.Errorf("%s: %.200v", name, err)
		}
		if used > 40*left {
			t.Errorf("%s: allocated %d MiB for %d steps", name, used>>20, left)
		}
	}
}
