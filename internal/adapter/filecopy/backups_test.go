package filecopy

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
)

func fillWith(text string) func(*os.File) error {
	return func(f *os.File) error {
		_, err := f.WriteString(text)
		return err
	}
}

func TestEveryWayOfWritingKeepsWhatItReplaces(t *testing.T) {
	ways := map[string]func(t *testing.T, b *Backups, dir string) error{
		"a file": func(_ *testing.T, b *Backups, dir string) error { return b.Write(dir+"/a", 0o644, fillWith("new")) },
		"an archive": func(_ *testing.T, b *Backups, dir string) error {
			_, err := UnpackContents(bytes.NewReader(archiveOf("new", "a")), filepath.Dir(dir), filepath.Base(dir), io.Discard, &RuleWatch{}, b, &DownloadTimes{})
			return err
		},
		"a sync": func(t *testing.T, b *Backups, dir string) error {
			_, err := Sync{Options: Options{Overwrite: true}, Backups: b, API: serve(t, runner{only: []string{"a"}, archive: archiveOf("new", "a")})}.Pull(t.Context(), "", openDir(t, dir))
			return err
		},
	}
	for way, write := range ways {
		for _, central := range []string{t.TempDir(), "", os.DevNull + "/unusable"} {
			for _, old := range []string{"old", "link", "new"} {
				dir, b := t.TempDir(), &Backups{Dir: central}
				if old != "link" {
					writeFiles(t, dir, old, "a")
				} else if err := os.Symlink(old, dir+"/a"); err != nil {
					t.Fatal(err)
				}
				err := write(t, b, dir)
				_ = os.Chmod(dir+"/a", 0o644) // the archive has no mode
				var got []string
				for _, k := range b.Finish() {
					text, _ := os.ReadFile(k.KeptAt)
					target, _ := os.Readlink(k.KeptAt)
					if k.Path == dir+"/a" && strings.Contains(DescribeBackups(b.kept), k.KeptAt) {
						got = append(got, string(text)+target)
					}
				}
				want := slices.DeleteFunc([]string{old}, func(content string) bool { return content == "new" })
				if err != nil || contents(dir) != "a=new" || !slices.Equal(got, want) {
					t.Errorf("%s over %s, kept in %q: error %v, %s, backups %v", way, old, central, err, contents(dir), b.kept)
				}
			}
		}
	}
}

func TestNothingIsReplacedWithoutItsBackup(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	writeFiles(t, dir, "old", "a")
	if err := os.Symlink(outside, filepath.Join(dir, nearbyBackups)); err != nil {
		t.Fatal(err)
	}
	err := (&Backups{}).Write(dir+"/a", 0o644, fillWith("new"))
	if written, _ := os.ReadDir(outside); err == nil || !strings.Contains(err.Error(), "move it away") || contents(dir) != "a=old" || len(written) > 0 {
		t.Errorf("error %v, %s, outside %v", err, contents(dir), written)
	}
}

func TestBackupsLeaveOnlyALittleOnAnotherFileSystem(t *testing.T) {
	central, err := os.MkdirTemp("/dev/shm", "backups")
	suitetest.Require(t, "/dev/shm", err)
	defer os.RemoveAll(central)
	dir, b := t.TempDir(), &Backups{Dir: central}
	writeFiles(t, dir, "old", "a", "b")
	if os.Link(dir+"/a", central+"/probe") == nil {
		suitetest.Require(t, "two file systems", errors.New("TMPDIR is in /dev/shm"))
	}
	if err := os.Truncate(dir+"/b", maxCopiedBackups); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/a", "/b"} {
		if err := b.Write(dir+name, 0o644, fillWith("new")); err != nil {
			t.Fatal(err)
		}
	}
	kept := b.Finish()
	small, _ := os.ReadFile(kept[0].KeptAt)
	large, err := os.Stat(kept[1].KeptAt)
	if err != nil || string(small) != "old" || large.Size() != maxCopiedBackups || !strings.HasPrefix(kept[0].KeptAt, central) || !strings.HasPrefix(kept[1].KeptAt, dir+"/"+nearbyBackups) {
		t.Errorf("backups %v, error %v", kept, err)
	}
	if text := DescribeBackups(kept); !strings.Contains(text, filepath.Dir(kept[0].KeptAt)+" and "+filepath.Dir(kept[1].KeptAt)) {
		t.Error(text)
	}
}

func TestRetention(t *testing.T) {
	now, limits := time.Now().UTC(), retentionLimits{age: 10 * time.Hour, bytes: 20, large: 4}
	batch := func(hours time.Duration) string { return now.Add(-hours*time.Hour).Format(batchTime) + "-x" }
	for name, tt := range map[string]struct {
		// sizes has one file for each age in hours. The age 0 is the current batch.
		sizes map[time.Duration]int
		stay  []time.Duration
	}{
		"age":                   {map[time.Duration]int{11: 1, 9: 1, 0: 1}, []time.Duration{0, 9}},
		"old large files first": {map[time.Duration]int{9: 1, 8: 9, 7: 9, 0: 9}, []time.Duration{0, 7, 9}},
		"a large current batch": {map[time.Duration]int{9: 1, 8: 9, 0: 30}, []time.Duration{0, 9}},
		"many small files":      {map[time.Duration]int{6: 4, 5: 4, 4: 4, 3: 4, 2: 4, 1: 4}, []time.Duration{1, 2, 3, 4, 5}},
	} {
		dir := t.TempDir()
		writeFiles(t, dir, strings.Repeat("x", 99), "users-own/f")
		for age, size := range tt.sizes {
			writeFiles(t, dir, strings.Repeat("x", size), batch(age)+"/d/f")
		}
		limits.apply(dir, batch(0), now)
		for age := range tt.sizes {
			if _, err := os.Stat(filepath.Join(dir, batch(age), "d/f")); (err == nil) != slices.Contains(tt.stay, age) {
				t.Errorf("%s: the file of age %d: %v", name, age, err)
			}
		}
		if _, err := os.Stat(dir + "/users-own/f"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
