package state

import (
	"path"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func (m *machine) createJoin(id string, uses uint32, pattern string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_CreateJoinToken{CreateJoinToken: &raftlogv1.CreateJoinToken{Token: &raftlogv1.JoinToken{
		Id: id, Hash: []byte("h"), Role: "runner", MaxUses: uses, NamePattern: pattern, Expires: timestamppb.New(m.now.Add(time.Hour))}}}}
}

func TestMultiUseJoinTokenLimits(t *testing.T) {
	m := newMachine(t)
	m.initAuthority()
	m.want("", m.apply(m.createJoin("a", 2, "n*")))
	m.want(problem.PermissionDenied, m.issue("a", "runner", "other", "k1"))
	m.want("", m.issue("a", "runner", "n1", "k1"))
	m.want("", m.issue("a", "runner", "n1", "k1"))
	m.want(problem.AlreadyExists, m.issue("a", "runner", "n1", "k2"))
	m.want("", m.issue("a", "runner", "n2", "k2"))
	m.want(problem.Unauthenticated, m.issue("a", "runner", "n3", "k3"))
	m.want("", m.issue("a", "runner", "n1", "k1"))

	// Only a token created after a denial readmits the member.
	m.want("", m.apply(m.createJoin("b", 9, "")))
	m.want("", m.deny("runner", "n1"))
	m.now = m.now.Add(time.Minute)
	m.want(problem.Unauthenticated, m.issue("b", "runner", "n1", "k1"))
	m.want(problem.Unauthenticated, m.issue("b", "runner", "n1", "new"))
	m.want("", m.apply(m.createJoin("c", 9, "")))
	m.want("", m.issue("c", "runner", "n1", "k1"))

	m.now = m.now.Add(time.Hour)
	m.want(problem.Unauthenticated, m.issue("c", "runner", "n4", "k4"))
}

func TestJoinTokenFieldsWaitForAllCoordinators(t *testing.T) {
	m := newMachine(t)
	m.initAuthority()
	plain := m.createJoin("a", 0, "")
	for cmd, want := range map[*raftlogv1.Command]uint32{plain: 2, m.createJoin("b", 2, ""): 5, m.createJoin("c", 0, "n*"): 5} {
		if got := CommandVersion(cmd); got != want {
			t.Errorf("%v needs version %d, want %d", cmd, got, want)
		}
	}
	m.want("", m.apply(plain))
	m.want("", m.issue("a", "runner", "n1", "k1"))
	if token := m.state.Read().JoinToken("a"); token.GetUses() != 0 {
		t.Errorf("a single-use token has a field that version 4 does not set: %v", token)
	}
}

func TestJoinNamePatterns(t *testing.T) {
	for _, c := range []struct{ pattern, yes, no string }{
		{"node[01-16,20]", "node01 node09 node16 node20", "node1 node00 node17 node001 node node01x"},
		{"n[8-120]", "n8 n99 n120", "n08 n7 n121"},
		{"r[1-2]n[1-4].*,login?", "r2n4.hpc login1", "r3n1.hpc r1n1 login login12"},
	} {
		for want, names := range map[bool]string{true: c.yes, false: c.no} {
			for name := range strings.FieldsSeq(names) {
				if !patternSyntax.MatchString(c.pattern) || matchName(c.pattern, name) != want {
					t.Errorf("%s against %s: want %v", name, c.pattern, want)
				}
			}
		}
	}
	m := newMachine(t)
	for _, pattern := range []string{"n[", "n[a-c]", "N*", "a,", "n[]", "^n.+$"} {
		m.want(problem.InvalidArgument, m.apply(m.createJoin("a", 2, pattern)))
	}
}

func FuzzJoinNamePattern(f *testing.F) {
	f.Add("n*-?", "node-1")
	f.Add("n[01-16],m", "n07")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		if len(name) > 63 || !patternSyntax.MatchString(pattern) || !patternSyntax.MatchString(name) {
			return
		}
		want, _ := path.Match(pattern, name)
		if matchName(pattern, name) != want && !strings.ContainsAny(pattern, "[,") {
			t.Errorf("%q against %q: want %v", name, pattern, want)
		}
	})
}
