package hostbind

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func privateOf(t *testing.T, home string) Private {
	t.Helper()
	paths, err := PrivateOf(os.Getuid(), home)
	must(t, err)
	return paths
}

func TestSame(t *testing.T) {
	disk, nfs := FileSystem{"login", 1, "ext4", "/dev/sda1"}, FileSystem{"login", 2, "nfs4", "files:/home"}
	for name, c := range map[string]struct {
		own  FileSystem
		node Identity
		same bool
	}{
		"one host":                  {disk, Identity{disk, 7, 101}, true},
		"a job's private /tmp":      {disk, Identity{disk, 8, 100}, false},
		"another disk":              {disk, Identity{FileSystem{"login", 3, "ext4", "/dev/sdb"}, 7, 100}, false},
		"nodes from one image":      {disk, Identity{FileSystem{"node", 1, "ext4", "/dev/sda1"}, 7, 100}, false},
		"NFS, changed since":        {nfs, Identity{FileSystem{"node", 9, "nfs", "files:/home"}, 7, 101}, true},
		"NFS through another name":  {nfs, Identity{FileSystem{"node", 9, "nfs4", "files-ib:/home"}, 7, 100}, true},
		"another server":            {nfs, Identity{FileSystem{"node", 2, "nfs4", "other:/home"}, 7, 55}, false},
		"the login node exports it": {disk, Identity{FileSystem{"node", 9, "nfs4", "login:/home"}, 7, 100}, true},
		"two of one generic name":   {FileSystem{"login", 2, "beegfs", "beegfs_nodev"}, Identity{FileSystem{"node", 2, "beegfs", "beegfs_nodev"}, 7, 55}, false},
	} {
		if own := (Identity{c.own, 7, 100}); own.Same(c.node) != c.same || c.node.Same(own) != c.same {
			t.Errorf("%s: want %v", name, c.same)
		}
	}
}

func TestBelow(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a/data/deep", "a/data-2", "b"} {
		must(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
	}
	must(t, os.Symlink("a/data", dir+"/link"))
	p := Private{dir + "/a/data/deep", dir + "/link", dir + "/a/data", dir + "/missing"}
	for source, want := range map[string][]string{".": {"a/data"}, "a": {"data"}, "b": {}, "a/data-2": {}, "a/data": nil, "link/deep": nil} {
		info, err := os.Stat(filepath.Join(dir, source))
		must(t, err)
		got, err := p.Below(filepath.Join(dir, source), info)
		if !slices.Equal(got, want) || errors.Is(err, ErrPrivate) != (want == nil) {
			t.Errorf("%s has %q, %v; want %q", source, got, err, want)
		}
	}
}

func TestRegisteredPathsArePrivateWhileTheyExist(t *testing.T) {
	dir := t.TempDir()
	Register(slog.Default(), dir)
	if !slices.Contains(privateOf(t, ""), dir) {
		t.Error("it is not private")
	}
	must(t, os.Remove(dir))
	if slices.Contains(privateOf(t, ""), dir) {
		t.Error("it is still private")
	}
}

func TestInConfig(t *testing.T) {
	type secret struct {
		Value string `yaml:"value_file"`
		CA    string `yaml:"ca_file"`
	}
	got := InConfig(struct {
		Data     string `yaml:"data_dir"`
		Policies map[string][]*secret
	}{"/data", map[string][]*secret{"a": {{"/key", "/ca"}, {}, nil}}})
	if !slices.Equal(got, Private{"/data", "/key"}) {
		t.Error(got)
	}
}

func FuzzParseName(f *testing.F) {
	f.Add("1000-0a")
	f.Add("0-../a")
	f.Fuzz(func(t *testing.T, text string) {
		name, ok := ParseName(text)
		if again, _ := ParseName(name.String()); ok && (again != name || filepath.Base(name.file()) != name.file()) {
			t.Errorf("%q gives %v", text, name)
		}
	})
}

func TestEveryDefaultClusterIsPrivate(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{"dev", "up", "up-job-7"} {
		dir := filepath.Join(home, ".local/share/skerry", name)
		must(t, os.MkdirAll(dir, 0o700))
		info, err := os.Stat(dir)
		must(t, err)
		if _, err := privateOf(t, home).Below(dir, info); !errors.Is(err, ErrPrivate) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
