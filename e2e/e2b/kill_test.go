package e2b

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// A SIGTERM before the SIGKILL would win only some races, so the test makes many.
func TestE2BKillSendsOnlySIGKILL(t *testing.T) {
	t.Parallel()
	s := create(devtest.NewE2B(t, "", ""), `{}`)
	for range 20 {
		pid := s.background(`{"process":{"cmd":"sleep","args":["600"]}}`)
		s.envd(200, "POST "+e2bProcess+"SendSignal", selecting(pid, `,"signal":"SIGNAL_SIGKILL"`))
		if got := s.output(e2bProcess+"Connect", selecting(pid, "")); got != "[signal: killed]" {
			t.Fatalf("the command ended with %s", got)
		}
	}
}
