//go:build long

package networks

import "testing"

func TestCheckOnAHardenedHost(t *testing.T) {
	for choice, network := range map[string]string{"deny-sockets": "passed +network +a command can open no socket", "host": "skipped +network"} {
		t.Run(choice, func(t *testing.T) {
			onHardenedHost(t, choice, func(_ *testing.T, s hardenedSite) {
				s.D.Prints(s.D.Ready.Token, "(?s)"+network+".*passed +environment.*passed +instance.* 0 failed, 0 not run", "check")
			})
		})
	}
}
