package rendezvous

import (
	"slices"
	"testing"
)

func TestTheUsersSSHSettingsWin(t *testing.T) {
	if got := missingOptions("serveraliveinterval 60\nconnecttimeout 5\ncontrolpath /own\n"); len(got) > 0 {
		t.Errorf("added %q", got)
	}
	want := []string{"RemoteCommand=none", "ServerAliveInterval=10", "ConnectTimeout=20"}
	if got := missingOptions("remotecommand tmux\nserveraliveinterval 0\nconnecttimeout none\ncontrolpath /own\n"); !slices.Equal(got, want) {
		t.Errorf("added %q", got)
	}
}
