package main

import (
	"fmt"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func hostVersion(t *testing.T) version {
	t.Helper()
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		t.Fatal(err)
	}
	var v version
	if _, err := fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &v[0], &v[1]); err != nil {
		t.Fatal(err)
	}
	return v
}

// TestKernelHasTheFeaturesOfItsVersion checks the probes, and the versions as far as this host can.
func TestKernelHasTheFeaturesOfItsVersion(t *testing.T) {
	host := hostVersion(t)
	for _, f := range features {
		if !f.since.after(host) && f.refused() {
			t.Errorf("Linux %v refuses %s, which is listed since %v", host, f.name, f.since)
		}
	}
}

func TestFilterHidesOnlyNewerFeatures(t *testing.T) {
	for name, kernel := range kernels {
		t.Run(name, func(t *testing.T) {
			runtime.LockOSThread() // the thread ends with the test, and its filter with it
			var before []bool
			for _, f := range features {
				before = append(before, f.refused())
			}
			if err := hide(newerThan(kernel)); err != nil {
				t.Fatal(err)
			}
			for i, f := range features {
				if want := before[i] || f.since.after(kernel); f.refused() != want {
					t.Errorf("%s: refused is %t, want %t", f.name, !want, want)
				}
			}
			if _, err := unix.Getrandom(make([]byte, 1), unix.GRND_NONBLOCK); err != nil {
				t.Errorf("an old flag of a filtered call: %v", err)
			}
		})
	}
}
