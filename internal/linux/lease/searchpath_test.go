package lease

import "testing"

func TestExtendPath(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"LD_LIBRARY_PATH", "", "/a:/b"},
		{"LD_LIBRARY_PATH", "/stubs", "/a:/b:/stubs"},
		{"LD_LIBRARY_PATH", "/stubs:/a:/b:/own", "/a:/b:/stubs:/own"},
		{"PATH", "/bin", "/bin:/a:/b"},
		{"PATH", "/b::/bin", "/b::/bin:/a"},
	} {
		if got := ExtendPath(c.name, c.value, []string{"/a", "/b"}); got != c.want {
			t.Errorf("%s=%s: got %q, want %q", c.name, c.value, got, c.want)
		}
	}
}
