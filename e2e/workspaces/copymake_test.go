package workspaces

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

const (
	// In this project, mid is made from a, out from mid and b, and total from all files in data.
	makeProject = `mkdir -p m/data; cd m; echo a0 >a; echo b0 >b; echo d0 >data/0.csv
		printf 'all: out total\nout: mid b\n\tcat mid b >out\nmid: a\n\tcat a >mid\ntotal: $(wildcard data/*.csv)\n\tcat data/*.csv >total\n' >Makefile`
	// hideRules leaves a Makefile from which Skerry cannot tell the outputs.
	hideRules = `cd m; mv Makefile rules; echo 'include $(shell echo rules)' >Makefile`
	// tick lets the kernel's coarse clock advance, as make itself requires between an edit and a build.
	tick = "sleep 0.02"
	// staleOutputs prints the outputs that make trusts, although the present sources give other bytes.
	staleOutputs = `cd m; if make -sq mid; then cmp -s a mid || echo mid; fi; if make -sq out; then cat a b | cmp -s - out || echo out; fi
		if make -sq total; then cat data/*.csv | cmp -s - total || echo total; fi`
)

// TestMakeTrustsNoStaleOutput lets a laptop and an agent edit and build one project with make, between
// syncs in both directions. Some syncs are killed, and then repeated. rsync makes each copy too, between
// replicas of the two sides.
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
			m.do(laptop, makeProject)
			hidden := seed%3 == 2
			if hidden {
				m.do(laptop, hideRules)
			}
			if seed%2 == 0 {
				m.do(laptop, "cd m; make -s")
			}
			m.syncProject(laptop, workspace, true, hidden)
			for range 15 {
				for range m.random.IntN(4) {
					m.edits++
					edit := fmt.Sprintf("echo v%d >%s", m.edits, pick(m, "a", "b"))
					add := fmt.Sprintf("echo v%d >data/%[1]d.csv", m.edits)
					m.do(pick(m, laptop, workspace), "cd m; "+pick(m, edit, edit, add, "make -s", "make -s", "make -s mid"))
				}
				m.syncProject(laptop, workspace, m.random.IntN(2) == 0, hidden)
			}
		})
	}
}

func (m *copyModel) do(s *site, script string) {
	m.log = append(m.log, s.name+": "+script)
	s.sh("set -e; " + tick + "; " + script + "; " + tick)
}

// syncProject requires that no output is staler than after rsync. Unless the rules are hidden, mid and out are never stale.
func (m *copyModel) syncProject(laptop, workspace *site, upload, hidden bool) {
	args, source, dest := []string{"file", "sync", "-v", ":m", "m"}, workspace, laptop
	if upload {
		args[3], args[4] = args[4], args[3]
		source, dest = dest, source
	}
	from, to := m.replicate(source), m.replicate(dest)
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

	withRsync := m.staleAfterRsync(from, to, dest)
	stale := strings.Fields(dest.sh(staleOutputs))
	for _, name := range stale {
		excused := slices.Contains(withRsync, name) && (hidden || name == "total")
		if !excused {
			m.require(false, "make trusts %s on the %s, and after rsync it trusts %q:\n%s", name, dest.name, withRsync, dest.sh("cd m; ls -lt --full-time . data; head a b mid out total || true"))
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

// staleAfterRsync copies between two replicas. It leaves out the files in which synced still differs from the source.
func (m *copyModel) staleAfterRsync(from, to string, synced *site) []string {
	const copyShared = `echo "$1" | sha256sum -c 2>/dev/null | sed -n 's/: OK$//p' | rsync -a --checksum --files-from=- . "$2"`
	m.shell(from, copyShared, strings.TrimSpace(synced.sh("find m -type f -exec sha256sum {} +")), to)
	return strings.Fields(m.shell(to, staleOutputs))
}

func (m *copyModel) shell(dir, script string, args ...string) string {
	cmd := exec.CommandContext(m.t.Context(), "sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	m.require(err == nil, "%s: %v: %s", script, err, out)
	return string(out)
}
