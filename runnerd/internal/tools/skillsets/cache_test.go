package skillsets

import (
	"fmt"
	"os"
	"testing"
	"time"
)

func TestTrimKeepsRecentBusyAndForeignSets(t *testing.T) {
	c, sets := In(t.TempDir()), []string{Name("other", nil)}
	for i := range kept + 2 {
		sets = append(sets, Name("lab", []string{fmt.Sprint(i)}))
	}
	for i, set := range sets {
		dir, _ := c.Use(set)
		os.MkdirAll(dir, 0o755)
		os.Chtimes(dir, time.Time{}, time.Unix(int64(i+1), 0))
	}
	if err := c.Trim(sets[5], func(set string) bool { return set == sets[1] }); err != nil {
		t.Fatal(err)
	}
	for i, set := range sets {
		if _, ok := c.Use(set); ok != (i != 2) {
			t.Errorf("set %d exists: %v", i, ok)
		}
	}
}
