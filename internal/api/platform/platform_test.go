package platform

import (
	"testing"
)

func FuzzParse(f *testing.F) {
	for text, want := range map[string]string{"": "", "linux": "", "linux/x86_64": "amd64", "Linux/ARM64/v8": "arm64", "aarch64": "arm64",
		"windows/amd64": "refused", "linux/": "refused", "linux/amd46": "refused", "linux/amd64,linux/arm64": "refused", "linux/arm64/v8,linux/amd64": "refused"} {
		got, err := Parse("platform", text)
		if err != nil {
			got = "refused"
		}
		if got != want {
			f.Errorf("%q: got %q, want %q", text, got, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, _ := Parse("platform", text)
		if again, err := Parse("platform", Name(first)); err != nil || again != first {
			t.Errorf("%q gave %q, and then %q, %v", text, first, again, err)
		}
	})
}
