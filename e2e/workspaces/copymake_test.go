package workspaces

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

const (
	// In this project, mid is made from a, out from mid and b, and total from all files in data. The directory
	// site is a target, and the directory data a prerequisite of list. stamped is made from c, but depends only on
	// stamp. res/copy is alone in its directory. large is made from the ignored file big, which no sync copies.
	makeProject = `mkdir -p m/data; cd m; echo a0 >a; echo b0 >b; echo c0 >c; echo d0 >data/0.csv; touch stamp; echo big >.gitignore
		printf '%s\n' 'all: out total site list stamped res/copy large' 'out: mid b; cat mid b >out' 'mid: a; cat a >mid' \
			'total: $(wildcard data/*.csv); cat data/*.csv >total' 'site: b; rm -rf site; mkdir site; cp b site/page' 'list: data; ls data >list' \
			'stamped: stamp; cp c stamped' 'res/copy: a; mkdir -p res; cp a res/copy' 'large: big; cp big large' >Makefile`
	addIgnored = "mkdir -p m; echo big0 >m/big"
	// hideRules leaves a Makefile from which Skerry cannot tell the outputs.
	hideRules = `cd m; mv Makefile rules; echo 'include $(shell echo rules)' >Makefile`
	// renameRules leaves no Makefile at all, and anyRules lets make use whichever there is.
	renameRules = "cd m; mv Makefile rules"
	anyRules    = `make() { if test -e Makefile; then command make "$@"; else command make -f rules "$@"; fi; }; `
	// tick lets the kernel's coarse clock advance, as make itself requires between an edit and a build.
	tick = "sleep 0.02"
	// staleOutputs prints the outputs that make trusts, although the present sources give other bytes.
	staleOutputs = anyRules + `cd m; check() { if make -sq $1; then $2 | cmp -s - ${3:-$1} || echo $1; fi; }
		check mid 'cat a'; check out 'cat a b'; check total 'cat data/*.csv'; check site 'cat b' site/page
		check list 'ls data'; check stamped 'cat c'; check res/copy 'cat a'; check large 'cat big'`
)

// TestMakeTrustsNoStaleOutput lets a laptop and an agent edit and build one project with make, between
// syncs of the project or a subdirectory in both directions. Some syncs are killed, and then repeated.
// rsync makes each copy too, between replicas of the two sides.
//
//skerry:test slow
func TestMakeTrustsNoStaleOutput(t *testing.T) {
	t.Parallel()
	for seed := range suitetest.Size[uint64](10, 60) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			m := newCopyModel(t, seed)
			laptop, workspace := m.laptops[0], m.workspaces[0]
			m.log = nil
			m.do(laptop, makeProject+"; cd ..; "+addIgnored)
			m.do(workspace, addIgnored)
			hidden := seed%3 == 2
			if hidden {
				m.do(laptop, []string{hideRules, renameRules}[seed/6%2])
			}
			if seed%2 == 0 {
				m.do(laptop, "cd m; make -s")
			}
			m.syncProject(laptop, workspace, "m", true, hidden)
			for range 15 {
				for range m.random.IntN(4) {
					m.do(pick(m, laptop, workspace), "cd m; "+m.work())
				}
				m.syncProject(laptop, workspace, pick(m, "m", "m", "m", "m/res", "m/data"), m.random.IntN(2) == 0, hidden)
			}
		})
	}
}

// work returns a random edit or build.
func (m *copyModel) work() string {
	m.edits++
	edit := fmt.Sprintf("echo v%d >%s", m.edits, pick(m, "a", "a", "b", "b", "big"))
	add := fmt.Sprintf("echo v%d >data/%[1]d.csv", m.edits)
	stamp := fmt.Sprintf("echo v%d >c; touch stamp", m.edits)
	touch := "touch " + pick(m, "a", "b", "data")
	return pick(m, edit, edit, edit, add, stamp, touch, "make -s", "make -s", "make -s", "make -s mid")
}

func (m *copyModel) do(s *site, script string) {
	m.log = append(m.log, s.name+": "+script)
	s.sh(anyRules + "set -e; " + tick + "; " + script + "; " + tick)
}

// syncProject requires that no output is staler than after rsync. Unless the rules are hidden, mid and out are never stale.
func (m *copyModel) syncProject(laptop, workspace *site, dir string, upload, hidden bool) {
	args, source, dest := []string{"file", "sync", "-v", ":" + dir, dir}, workspace, laptop
	if upload {
		args[3], args[4] = args[4], args[3]
		source, dest = dest, source
	}
	from, to := m.replicate(source), m.replicate(dest)
	if _, err := os.Stat(filepath.Join(from, dir)); err != nil { // the source has not built yet
		return
	}
	if m.random.IntN(6) == 0 {
		args = append(args, map[bool]string{true: "--discard-remote", false: "--discard-local"}[upload])
	}
	if m.random.IntN(5) == 0 {
		m.killAt = 1 - m.random.Float64()
	}
	output, _ := m.skerry(laptop, workspace, args...)
	if m.killed {
		again, _ := m.skerry(laptop, workspace, args...)
		output += "killed\n" + again
	}
	m.log = append(m.log, strings.Join(args, " ")+"\n"+output)

	withRsync := m.staleAfterRsync(from, to, dir, dest)
	stale := strings.Fields(dest.sh(staleOutputs))
	for _, name := range stale {
		mustBeCurrent := !hidden && (name == "mid" || name == "out")
		excused := slices.Contains(withRsync, name) && !mustBeCurrent
		if !excused {
			m.require(false, "make trusts %s on the %s, and after rsync it trusts %q:\n%s", name, dest.name, withRsync, dest.sh("cd m; find . -printf '%T+ %p\\n' | sort; grep -r . *"))
		}
	}
	if len(stale) > 0 {
		m.do(dest, "cd m; make -sB")
	}
}

// replicate copies a site's project to a new directory, with its exact times.
func (m *copyModel) replicate(s *site) (dir string) {
	dir = m.t.TempDir()
	archive := s.sh("test ! -d m || tar -cz --format=posix m | base64")
	m.shell(dir, `test -z "$1" || echo "$1" | base64 -d | tar -xz`, archive)
	return dir
}

// staleAfterRsync copies dir between two replicas. It leaves out the ignored file, and those in which synced still differs from the source.
func (m *copyModel) staleAfterRsync(from, to, dir string, synced *site) []string {
	// Without --modify-window, rsync does not set a time that differs by less than a second.
	const copyShared = `{ find "$3" -type d; echo "$1" | sha256sum -c 2>/dev/null | sed -n 's/: OK$//p'; } |
		rsync -a --checksum --modify-window=-1 --no-implied-dirs --files-from=- . "$2"`
	sums := synced.sh("test ! -d " + dir + " || find " + dir + " -type f ! -name big -exec sha256sum {} +")
	m.shell(from, copyShared, strings.TrimSpace(sums), to, dir)
	return strings.Fields(m.shell(to, staleOutputs))
}

func (m *copyModel) shell(dir, script string, args ...string) string {
	cmd := exec.CommandContext(m.t.Context(), "sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	m.require(err == nil, "%s: %v: %s", script, err, out)
	return string(out)
}
