package devices

import (
	"strings"
	"testing"
)

func TestAHintOffersInstancesIfTheHomeRunsThem(t *testing.T) {
	const refuses = "instances: {max: 0}\n"
	for name, c := range map[string]struct {
		home, visited string
		offers        bool
	}{"only the home": {"", refuses, true}, "only the visited runner": {refuses, "", false}} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", chips(0, "")+c.home, chips(1, "")+c.visited)
			ann := s.agentOn("ann", "r1")
			e := ann.Wait(t, ann.Start(t, "apt-get install -y jq", onChips(1)).Id)
			hint := e.GetVerdict().GetHint()
			if e.Runner != "r2" || !strings.Contains(hint, "no root user") || strings.Contains(hint, "instance") != c.offers {
				t.Errorf("on %s, the hint is %q", e.Runner, hint)
			}
		})
	}
}
