package makefile

import (
	"os"
	"strconv"
	"testing"

	"skerry.internal/internal/base/filetime"
)

func TestADirectoryIsSearchedOnceForAllItsSymlinks(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/data/own", "")
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	searches := 0
	includes := func(file string) bool {
		if file == "data/own" {
			searches++
		}
		return false
	}
	others := Destination{Dir: dir, Includes: includes}.otherFiles(root, []filetime.File{{Path: "data/copied"}})
	for i := range 3 {
		link := strconv.Itoa(i)
		if err := root.Symlink("data", link); err != nil {
			t.Fatal(err)
		}
		if others.Time(link).IsZero() {
			t.Errorf("link %s has no time", link)
		}
	}
	if searches != 1 {
		t.Errorf("the directory was searched %d times", searches)
	}
}
