package launch

import (
	"fmt"
	"testing"
)

func TestFilterNeverWidensAPolicy(t *testing.T) {
	for _, c := range [][3]string{
		{"a.example", "a.example", "[a.example:443 a.example:80]"},
		{"*.a.example", "b.a.example:443", "[b.a.example:443]"},
		{"*.a.example:80", "*.b.a.example", "[*.b.a.example:80]"},
		{"[2001:db8::1]:80", "[2001:db8::1]:80", "[[2001:db8::1]:80]"},
		{"*", "a.example", "[a.example:443 a.example:80]"},
		{"*:443", "*.a.example", "[*.a.example:443]"},
		{"*", "*:80", "[*:80]"},
		{"*", "a.example:8443", "[]"},
		{"*", "10.0.0.7:443", "[]"},
		{"*.a.example", "a.example", "[]"},
		{"*.a.example", "ba.example", "[]"},
		{"a.example", "a.example:8443", "[]"},
	} {
		for i := range 2 {
			if got := fmt.Sprint(intersectRules(c[i], c[1-i], false)); got != c[2] {
				t.Errorf("%s and %s: got %s, want %s", c[i], c[1-i], got, c[2])
			}
		}
	}
}
