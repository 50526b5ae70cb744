package launch

import (
	"testing"

	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

func TestI7WhenALeaseWouldGainGroupZero(t *testing.T) {
	const own, chips = 500, 900
	login := hostGroups{own, []int{own, chips}}
	for name, tc := range map[string]struct {
		caller       string
		callerGroups []string
		deviceGroups []int
		daemon       hostGroups
		want         bool
	}{
		"chips that need a group":             {"1234:1234", []string{"10"}, []int{chips}, login, true},
		"a group that ends in 0":              {"ann:10", nil, []int{chips}, login, true},
		"chips that are open to all":          {"1234:1234", nil, nil, login, false},
		"chips of the daemon's own group":     {"1234:1234", nil, []int{own}, login, false},
		"root":                                {"root:0", nil, []int{chips}, login, false},
		"a member of group 0":                 {"1234:1234", []string{"0"}, []int{chips}, login, false},
		"a daemon with only the chips' group": {"1234:1234", nil, []int{chips}, hostGroups{own, []int{chips}}, false},
		"a root daemon":                       {"1234:1234", nil, []int{chips}, hostGroups{}, false},
	} {
		p := &sandbox.Policy{DeviceGroups: tc.deviceGroups, Profile: supervisor.Profile{Groups: tc.callerGroups}}
		if got := gainsGroupZero(tc.caller, p, tc.daemon); got != tc.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
