package workspaces

import (
	"fmt"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

const (
	// In this project, mid is made from a, and out from mid and b.
	makeProject = `mkdir m; cd m; printf 'out: mid b\n\tcat mid b >out\nmid: a\n\tcat a >mid\n' >Makefile; echo a0 >a; echo b0 >b`
	// tick lets the kernel's coarse clock advance, as make itself requires between an edit and a build.
	tick = "sleep 0.02"
	// staleOutputs prints the outputs that make trusts, although the present sources give other bytes.
	staleOutputs = `cd m; if make -q mid; then cmp -s a mid || echo mid; fi; if make -q out; then cat a b | cmp -s - out || echo out; fi`
)

// TestMakeTrustsNoStaleOutput lets a laptop and an agent edit and build one project with make, between
// syncs in both directions. Some syncs are killed, and then repeated.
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
			if seed%2 == 0 {
				m.do(laptop, "cd m; make -s")
			}
			m.syncProject(laptop, workspace, true)
			for range 15 {
				for range m.random.IntN(4) {
					m.edits++
					edit := fmt.Sprintf("echo v%d >%s", m.edits, pick(m, "a", "b"))
					m.do(pick(m, laptop, workspace), "cd m; "+pick(m, edit, edit, "make -s", "make -s", "make -s mid"))
				}
				m.syncProject(laptop, workspace, m.random.IntN(2) == 0)
			}
		})
	}
}

func (m *copyModel) do(s *site, script string) {
	m.log = append(m.log, s.name+": "+script)
	s.sh("set -e; " + tick + "; " + script + "; " + tick)
}

// syncProject follows the advice of a warning, which a sync gives where times cannot decide.
func (m *copyModel) syncProject(laptop, workspace *site, upload bool) {
	args, dest := []string{"file", "sync", "-v", ":m", "m"}, laptop
	if upload {
		args[3], args[4], dest = args[4], args[3], workspace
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
	if _, names, warned := strings.Cut(output, "touch those that are sources: "); warned {
		names, _, _ = strings.Cut(names, "\n")
		for name := range strings.SplitSeq(names, ", ") {
			if name == "a" || name == "b" {
				m.do(dest, "touch m/"+name)
			}
		}
	}
	stale := dest.sh(staleOutputs)
	m.require(stale == "", "make trusts %s on the %s:\n%s", stale, dest.name, dest.sh("cd m; ls -lt --full-time; head a b mid out || true"))
}
