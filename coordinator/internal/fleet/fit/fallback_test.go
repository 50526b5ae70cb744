package fit

import "testing"

func TestPlacementAvoidsRunnersWithoutNetworkNamespaces(t *testing.T) {
	const tier = "bwrap-userns+seccomp"
	runners := []Runner{
		{Name: "denies", Up: true, Slots: 4, Tier: tier + "+no-sockets"},
		{Name: "shares", Up: true, Slots: 4, Busy: 1, Tier: tier + "+host-network", HostNetworks: []string{"host-network"}},
		{Name: "isolates", Up: true, Slots: 4, Busy: 2, Tier: tier},
	}
	for network, want := range map[string]string{"": "denies", "none": "denies", "host-network": "shares", "pypi": "isolates"} {
		if got := Workspace.Best(runners, Request{Needs: Needs{Network: network}}); got != want {
			t.Errorf("the network %q: got %s, want %s", network, got, want)
		}
	}
	for least, want := range map[string]int{"none": 3, tier: 1, tier + "+no-sockets": 3} {
		if got := Workspace.Place(runners, Request{Tier: least}); len(got.Candidates) != want {
			t.Errorf("the tier %s: %v", least, got)
		}
	}
}
