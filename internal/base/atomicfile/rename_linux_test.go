package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRenameWithoutFlags(t *testing.T) {
	for kind, create := range map[string]func(string) error{
		"file":          func(name string) error { return os.WriteFile(name, nil, 0o600) },
		"directory":     func(name string) error { return os.Mkdir(name, 0o700) },
		"dangling link": func(name string) error { return os.Symlink("missing", name) },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := errors.Join(create("old"), create("taken")); err != nil {
				t.Fatal(err)
			}
			before, _ := os.Lstat("old")
			if err := renameWithoutFlags(unix.AT_FDCWD, "old", unix.AT_FDCWD, "taken"); !errors.Is(err, fs.ErrExist) {
				t.Errorf("onto an existing name: %v", err)
			}
			if err := renameWithoutFlags(unix.AT_FDCWD, "old", unix.AT_FDCWD, "new"); err != nil {
				t.Fatal(err)
			}
			after, _ := os.Lstat("new")
			if _, err := os.Lstat("old"); err == nil || !os.SameFile(before, after) {
				t.Error("the entry did not move")
			}
		})
	}
}
