//go:build bench

package tools

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

// The notes are 100 MB of words with a Zipf distribution, in 200 files.
func TestMeasureMemorySearch(t *testing.T) {
	d, dir := devtest.New(t), t.TempDir()
	c, token := d.Agent("ann")
	words := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.1, 2, 100_000)
	for day := range 200 {
		var text strings.Builder
		for i := 1; text.Len() < 500_000; i++ {
			fmt.Fprintf(&text, "w%dx%c", words.Uint64(), "\n "[min(i%20, 1)])
		}
		c.Write(t, fmt.Sprintf("memory/%d.md", day), text.String())
		devtest.WriteFile(t, fmt.Sprintf("%s/%d.md", dir, day), text.String())
	}
	s, began := d.MCPOverHTTP(t, token), time.Now()
	for strings.Contains(s.Shows("memory_search", `{"query":"w5000x"}`, "lineNumber.*"), "being built") {
		t.Log("indexing")
	}
	t.Logf("first index: %v", time.Since(began))
	for _, word := range []string{"w50000x", "w500x", "w5x"} {
		var own, peer []time.Duration
		for range 21 {
			began := time.Now()
			s.Shows("memory_search", `{"query":"`+word+`"}`, "lineNumber")
			own, began = append(own, time.Since(began)), time.Now()
			if err := exec.Command("rg", "-F", "-i", "-n", word, dir).Run(); err != nil {
				t.Fatal(err)
			}
			peer = append(peer, time.Since(began))
		}
		slices.Sort(own)
		slices.Sort(peer)
		t.Logf("%s, p50: memory_search %v, ripgrep %v (budget: faster)", word, own[10], peer[10])
	}
}
