package cli

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSignalNumbersAreThoseOfLinux(t *testing.T) {
	for n := unix.SIGHUP; n <= unix.SIGSYS; n++ {
		if got := signalNumber(unix.SignalName(n)); got != int(n) {
			t.Errorf("%s is %d, want %d", unix.SignalName(n), got, n)
		}
	}
}
