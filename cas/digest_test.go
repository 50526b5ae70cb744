package cas

import (
	"errors"
	"strings"
	"testing"
)

func TestDigestText(t *testing.T) {
	d := DigestOf([]byte("abc"))
	const want = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
	if d.String() != want {
		t.Errorf("String: %s", d)
	}
	for _, s := range []string{want, strings.TrimPrefix(want, "sha256:")} {
		if got, err := ParseDigest(s); err != nil || got != d {
			t.Errorf("parse %s: %s, %v", s, got, err)
		}
	}
	for _, s := range []string{"", "sha256:", want[:70], want + "0", "sha1:" + want[7:], strings.Replace(want, "ba", "zz", 1)} {
		if _, err := ParseDigest(s); !errors.Is(err, ErrInvalid) {
			t.Errorf("parse %q: %v", s, err)
		}
	}
	var back Digest
	text, _ := d.MarshalText()
	if err := back.UnmarshalText(text); err != nil || back != d {
		t.Errorf("text round trip: %s, %v", back, err)
	}
	if zero := (Digest{}); !zero.IsZero() || zero.String() != "" || back.UnmarshalText(nil) != nil || !back.IsZero() {
		t.Error("zero digest")
	}
}
