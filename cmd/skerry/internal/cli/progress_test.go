package cli

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestProgressLine(t *testing.T) {
	for want, p := range map[string]*progress{
		"data.csv  [#####...............]  25 %  1.0 MiB  512.0 KiB/s  2s": {what: "data.csv", done: 1 << 20, total: 4 << 20},
		"data.csv  [####################] 100 %  8 B  4 B/s  2s":           {what: "data.csv", done: 8, total: 4}, // it grew meanwhile
		"-  2.0 KiB  1.0 KiB/s  2s":                                        {what: "-", done: 2 << 10},
		"install: step 2, check  2s":                                       {what: "install: step 2, check"},
	} {
		if got := p.line(2 * time.Second); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// Without a terminal there is no line, and nothing that uses one needs to ask.
func TestNoProgressWithoutTerminal(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	p := (&app{stderr: f}).progress("x", 1)
	if n, err := p.Write([]byte("abc")); p != nil || n != 3 || err != nil {
		t.Errorf("%v, %d, %v", p, n, err)
	}
	p.at(1, 2)
	p.step("y")
	p.clear()
}
