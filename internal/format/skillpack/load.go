package skillpack

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

const maxZipBytes = 25 << 20

// clutter is what other programs leave in a directory.
var clutter = []string{".git", ".DS_Store", "__MACOSX", "__pycache__"}

// Load reads a package from a local directory, its SKILL.md, or a zip file.
func Load(source string) ([]File, error) {
	info, err := os.Stat(source)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return load(os.DirFS(source))
	case info.Name() == ManifestName:
		return load(os.DirFS(filepath.Dir(source)))
	case info.Size() > maxZipBytes:
		return nil, errors.New("the archive exceeds 25 MiB")
	}
	z, err := zip.OpenReader(source)
	if err != nil {
		return nil, fmt.Errorf("%w; name a skill's directory or zip file", err)
	}
	defer func() { _ = z.Close() }()
	var root fs.FS = z
	nested, _ := fs.Glob(z, "*/"+ManifestName) // the pattern is valid
	if _, missing := fs.Stat(z, ManifestName); missing != nil && len(nested) == 1 {
		if root, err = fs.Sub(z, filepath.Dir(nested[0])); err != nil {
			return nil, err
		}
	}
	return load(root)
}

func load(root fs.FS) (files []File, err error) {
	manifest, err := loadFile(root, ManifestName)
	if err != nil {
		return nil, err
	}
	m, err := ParseManifest(manifest.Data)
	if err != nil {
		return nil, err
	}
	l := layout{isDir: map[string]bool{}}
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(clutter, d.Name()):
			return fs.SkipDir
		case d.IsDir() || slices.Contains(clutter, d.Name()):
			return nil
		case !d.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file; replace it with a copy", name)
		}
		f, err := loadFile(root, name)
		if err != nil {
			return err
		}
		f.Path = m.Name + "/" + name
		files = append(files, f)
		return l.add(f.Path, int64(len(f.Data)))
	})
	if err == nil {
		_, err = Check(files)
	}
	return files, err
}

func loadFile(root fs.FS, name string) (File, error) {
	f, err := root.Open(name)
	if err != nil {
		return File{}, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return File{}, err
	}
	data, err := io.ReadAll(io.LimitReader(f, MaxFileBytes+1))
	return File{Data: data, Executable: info.Mode()&0o111 != 0}, err
}
