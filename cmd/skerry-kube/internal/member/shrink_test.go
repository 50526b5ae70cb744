package member

import (
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestSurplus(t *testing.T) {
	// Each letter of members is one ordinal: a healthy voter, one that is down, one that is joining, or none.
	for name, c := range map[string]struct {
		members      string
		self, wanted int
		want         string
	}{
		"three to one":          {"vvv", 0, 1, "1 2"},
		"its own comes last":    {"vvv", 1, 1, "2 1"},
		"a dead one goes first": {"vvd", 0, 1, "2 1"},
		"one is joining":        {"vj-", 0, 1, "1"},
		"three to two":          {"vvv", 2, 2, "2"},
		"a restart":             {"vdv", 2, 3, ""},
		"an uninstall":          {"vvv", 1, 0, ""},
		"pod 0 is down":         {"dvv", 1, 1, "refused"},
		"pod 0 has no vote yet": {"jvv", 1, 1, "refused"},
		"pod 0 is no member":    {"-vv", 1, 1, "refused"},
	} {
		p := &Pod{Release: "s"}
		p.Name = p.podName(c.self)
		members := []*skerryv1.ClusterMember{{Name: "host-7"}, {Name: "7"}} // not pods of the release
		for ordinal, letter := range c.members {
			if role, ok := map[rune]string{'v': "voter", 'd': "voter", 'j': "non_voter"}[letter]; ok {
				members = append(members, &skerryv1.ClusterMember{Name: p.podName(ordinal), Role: role, Healthy: letter != 'd'})
			}
		}
		names, err := p.surplus(members, c.wanted)
		got := strings.ReplaceAll(strings.Join(names, " "), "s-coordinator-", "")
		if err != nil {
			got += "refused"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
