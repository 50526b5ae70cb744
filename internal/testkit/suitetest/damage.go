package suitetest

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
)

// DamageStore flips one byte in each record of a store whose stored bytes match, and
// returns how many those were. The store may be open. It fails the test if none matches.
func DamageStore(t testing.TB, store string, match func(stored []byte) bool) (damaged int) {
	t.Helper()
	const header, storedAt = 64, 48 // docs/develop/cas-format.md
	packs, _ := filepath.Glob(filepath.Join(store, "packs", "*.pack"))
	for _, path := range packs {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		for at := header; err == nil && at+header <= len(b); {
			start := at + header
			at = start + int(binary.LittleEndian.Uint64(b[at+storedAt:]))
			if at > start && at <= len(b) && match(b[start:at]) {
				_, err = f.WriteAt([]byte{b[at-1] + 1}, int64(at-1))
				damaged++
			}
		}
		if err != nil || f.Close() != nil {
			t.Fatalf("damage %s: %v", path, err)
		}
	}
	if damaged == 0 {
		t.Fatalf("no record of %s matches", store)
	}
	return damaged
}
