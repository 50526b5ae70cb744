package acceptance

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestHCCLPorts(t *testing.T) {
	const safe, usual = "to other connections", "32768\t60999\n"
	for _, c := range []struct{ ephemeral, reserved, want string }{
		{usual, "\n", "reserved_ports=60000-60031"},
		{usual, "8080,60000-60015\n", "reserved_ports=8080,60000-60015,60000-60031"},
		{usual, "60001-60031\n", "reserved_ports=60001-60031,60000-60031"},
		{usual, "8080,60000,60001-60031\n", safe},
		{"32768\t59999\n", "\n", safe},
		{"32768\t60015\n", "60000-60015\n", safe},
		{"60031\t65000\n", "\n", "reserved_ports=60000-60031"},
		{"", "\n", "are reserved"},
	} {
		sysctls := fstest.MapFS{"net/ipv4/ip_local_port_range": {Data: []byte(c.ephemeral)}, "net/ipv4/ip_local_reserved_ports": {Data: []byte(c.reserved)}}
		if got := describeHCCLPorts(sysctls); !strings.HasSuffix(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func FuzzListsPort(f *testing.F) {
	f.Add("8080,60000-60015", uint16(60016))
	f.Fuzz(func(t *testing.T, list string, port uint16) {
		if !listsPort(fmt.Sprint(list, ",", port), int(port)) || listsPort("", int(port)) {
			t.Errorf("%q and %d", list, port)
		}
	})
}
