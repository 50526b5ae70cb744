package hostports

import (
	"testing"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

func TestJoinOfAnUnknownTunnelNamesTheCall(t *testing.T) {
	_, err := newBed(t).Join("ann", "unknown")
	p := problem.Of(err)
	if p.GetRemedy() != "open one with ReadHostTunnel" {
		t.Errorf("remedy: %q", p.GetRemedy())
	}
	if actions := p.GetActions(); len(actions) != 1 || actions[0].GetName() != action.OpenHostTunnel.Name {
		t.Errorf("actions: %v", actions)
	}
}
