package linuxsignal

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestNumber(t *testing.T) {
	cases := map[string]int{"int": 2, "9": 9, "64": 64, "SIGRTMIN+3": 37, "RTMAX-1": 63, "sigrtmin": 34,
		"": 0, "0": 0, "-1": 0, "65": 0, "SIG": 0, "SIG9": 0, "RTMIN+31": 0, "RTMAX-31": 0, "RTMIN+": 0}
	for n := 1; n < 32; n++ {
		cases[unix.SignalName(unix.Signal(n))] = n
	}
	for text, want := range cases {
		if got := Number(text); got != want {
			t.Errorf("%q: got %d, want %d", text, got, want)
		}
	}
}
