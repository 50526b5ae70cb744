package diskcache

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEvictionAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, keys := Cache[string]{Dir: t.TempDir(), Entries: 2, Lifetime: time.Hour}, []string{"a", "../b", "c"}
		want := func(values string) {
			t.Helper()
			var got string
			for _, key := range keys {
				value, _ := c.Get(key)
				got += value
			}
			if got != values {
				t.Errorf("has %q, want %q", got, values)
			}
		}
		for _, key := range keys {
			if err := c.Put(key, key); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		want("../bc")
		time.Sleep(time.Hour - 2*time.Second)
		want("c")
	})
}
