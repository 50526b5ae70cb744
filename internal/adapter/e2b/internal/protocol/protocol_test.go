package protocol

import (
	"net/http"
	"testing"

	"skerry.internal/internal/api/bearer"
)

func FuzzOpen(f *testing.F) {
	s := NewSealer("secret")
	ctx := bearer.With(f.Context(), "token")
	valid := s.Seal(ctx, "access", 7)
	for _, seed := range []string{valid, valid[1:], valid[:16], "", s.Seal(ctx, "traffic", 7), NewSealer("other").Seal(ctx, "access", 7), s.Seal(f.Context(), "access", 7)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var n int
		opened, err := s.Open(t.Context(), "access", text, &n)
		if (err == nil) != (text == valid) || err == nil && (n != 7 || bearer.Of(opened) != "token") || err != nil && bearer.Of(opened) != "" {
			t.Errorf("%q: %d, %v", text, n, err)
		}
	})
}

func FuzzUnmarshal(f *testing.F) {
	for _, seed := range []string{`{"a":{"b":"c"}}`, `{"x":1}`, `{"a":1}`, `[`, `{} {}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var v struct{ A map[string]string }
		if err := Unmarshal(data, &v); err != nil && (Describe(err).Status != http.StatusBadRequest || len(err.Error()) > 2000) {
			t.Errorf("%q: %v", data, err)
		}
	})
}
