package main

import "testing"

func TestAdvertisedAddress(t *testing.T) {
	for _, c := range []struct{ advertise, listen, want string }{
		{"", "", "head:7420"},
		{"", "0.0.0.0:8000", "head:8000"},
		{"", "10.0.0.1:8000", "10.0.0.1:8000"},
		{"login", ":8000", "login:8000"},
		{"https://login:443/", ":8000", "login:443"},
		{"fd00::1", "", "[fd00::1]:7420"},
		{"0.0.0.0", "", ""},
		{"http://login", "", ""},
		{"login/api", "", ""},
		{"", "7420", ""},
	} {
		got := ""
		u, err := advertised(c.advertise, c.listen, "head")
		if err == nil {
			got = u.Host
		}
		if got != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
