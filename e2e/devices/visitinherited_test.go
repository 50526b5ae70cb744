package devices

import (
	"strings"
	"testing"
)

func TestACommandVisitsOnlyADaemonThatPassesOnTheSameUmaskAndLimits(t *testing.T) {
	s := newSite(t, "")
	startedAfter := func(script string) []string { return []string{"sh", "-c", script + `; exec "$@"`, "sh"} }
	const usual = "umask 022; ulimit -S -s 4096"
	for name, script := range map[string]string{"r1": usual, "r2": "umask 027; ulimit -S -s 2048"} {
		s.More[name] = chips(1, "")
		s.Node(name, startedAfter(script)...)
	}
	for name := range s.More {
		s.Up(name)
		s.awaitFree(name)
	}
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	e := ann.Start(t, "umask; ulimit -s", onChips(1))
	why := s.awaitReason(ann, e.Id, "it cannot visit r2: the stack size limit of its daemon is 2097152:").WaitingFor
	if !strings.Contains(why, "the same LimitSTACK= (ulimit -s), UMask= (umask) in") {
		t.Errorf("the remedy does not name both settings: %s", why)
	}

	s.Nodes["r2"].Wrapper = startedAfter(usual)
	s.RestartAfter("r2", "true")
	s.wantRun(ann, e, "r2", "0022\n4096\n")
}
