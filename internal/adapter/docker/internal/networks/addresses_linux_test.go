package networks

import (
	"testing"

	"skerry.internal/internal/linux/sandboxnet"
)

func TestAddressesAreTheSandboxes(t *testing.T) {
	if Host != sandboxnet.HostAddress || Subnet != sandboxnet.Subnet || Gateway != sandboxnet.Resolver || Ungrouped != (sandboxnet.Link{}).Address() {
		t.Error(Subnet, Gateway, Ungrouped)
	}
}
