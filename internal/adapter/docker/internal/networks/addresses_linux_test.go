package networks

import (
	"testing"

	"skerry.internal/internal/linux/sandboxnet"
)

func TestAddressesAreTheSandboxes(t *testing.T) {
	if Subnet != sandboxnet.Subnet || Gateway != sandboxnet.Resolver || Ungrouped != (sandboxnet.Link{}).Address() {
		t.Error(Subnet, Gateway, Ungrouped)
	}
}
