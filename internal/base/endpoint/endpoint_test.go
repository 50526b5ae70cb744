package endpoint

import "testing"

func TestComplete(t *testing.T) {
	for text, want := range map[string]string{
		"head": "https://head:7420", " head:99/ ": "https://head:99", "2001:db8::1": "https://[2001:db8::1]:7420", "[::1]:9": "http://[::1]:9",
		"localhost": "http://localhost:7420", "127.0.0.1.example": "https://127.0.0.1.example:7420", "https://head": "https://head",
		"": "", "http://": "http://", "localhost@head": "localhost@head", "head:port": "head:port",
	} {
		if got := Complete(text, false); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
	if got := Complete("localhost", true); got != "https://localhost:7420" {
		t.Errorf("loopback with TLS: %q", got)
	}
}
