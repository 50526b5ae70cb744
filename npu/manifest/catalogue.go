package manifest

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Options of Load.
type Options struct {
	// Assets are the operator's files and directories: absolute host paths by name.
	Assets map[string]string
}

// Catalogue are the workloads of a host. It does not change.
type Catalogue struct {
	dir       string
	signature string
	workloads map[string]*Workload
	problems  []Problem
}

//go:embed builtin
var builtin embed.FS

// Load reads the built-in manifests and every *.yaml of dir; "": the built-in ones
// alone. One with problems is left out, and its problems given. One of dir takes the
// place of the built-in one with its id, also when it has problems.
func Load(dir string, opt Options) (*Catalogue, error) {
	for name, host := range opt.Assets {
		if !filepath.IsAbs(host) || !namePattern.MatchString(name) {
			return nil, fmt.Errorf("asset %q at %q: want a name of A-Z a-z 0-9 . _ - and an absolute path", name, host)
		}
	}
	c := &Catalogue{dir: dir, workloads: map[string]*Workload{}}
	own, err := fs.Sub(builtin, "builtin")
	if err != nil {
		return nil, fmt.Errorf("built-in workloads: %w", err)
	}
	shared := &digests{seen: map[identity]string{}}
	c.read(own, "", opt, shared)
	if len(c.problems) > 0 {
		return nil, fmt.Errorf("built-in workload %s", c.problems[0])
	}
	if dir != "" {
		c.signature = signature(dir)
		c.read(os.DirFS(dir), dir, opt, shared)
	}
	return c, nil
}

// read takes over the manifests of a directory.
func (c *Catalogue) read(files fs.FS, dir string, opt Options, shared *digests) {
	entries, err := fs.ReadDir(files, ".")
	if err != nil {
		c.problems = append(c.problems, Problem{File: dir, Detail: err.Error()})
	}
	taken := map[string]string{} // ids by the files of this directory
	for _, e := range entries {
		name := e.Name()
		file := filepath.Join(dir, name)
		switch {
		case strings.HasPrefix(name, "."), filepath.Ext(name) != ".yaml" && filepath.Ext(name) != ".yml":
			continue
		case filepath.Ext(name) == ".yml":
			c.problems = append(c.problems, Problem{File: file, Detail: "not read; rename it to *.yaml"})
			continue
		}
		w, problems := readManifest(files, name, file, opt)
		if other := taken[w.ID]; other != "" {
			problems = append(problems, Problem{File: file, Detail: fmt.Sprintf("id %s is that of %s", w.ID, other)})
		} else if w.ID != "" {
			taken[w.ID] = file
			delete(c.workloads, w.ID)
		}
		if len(problems) > 0 {
			c.problems = append(c.problems, problems...)
			continue
		}
		if w.Source, w.digests = file, shared; dir == "" {
			w.Source = "built-in"
		}
		c.workloads[w.ID] = w
	}
}

func readManifest(files fs.FS, name, file string, opt Options) (*Workload, []Problem) {
	data, err := readFile(files, name)
	if err != nil {
		return &Workload{}, []Problem{{File: file, Detail: err.Error()}}
	}
	return parse(file, data, files, opt)
}

// readFile reads a file of the operator's, which nobody else may write.
func readFile(files fs.FS, name string) ([]byte, error) {
	info, err := fs.Stat(files, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("there is no file %s beside the manifest", name)
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a file", name)
	case info.Mode().Perm()&0o002 != 0:
		return nil, fmt.Errorf("%s can be written by everybody: chmod o-w", name)
	}
	f, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, maxManifest+1))
	if err == nil && len(data) > maxManifest {
		err = fmt.Errorf("%s has more than %d bytes", name, maxManifest)
	}
	return data, err
}

// Workloads are all, by id.
func (c *Catalogue) Workloads() []*Workload {
	out := slices.Collect(maps.Values(c.workloads))
	slices.SortFunc(out, func(a, b *Workload) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Workload finds one by its id; nil: none.
func (c *Catalogue) Workload(id string) *Workload { return c.workloads[id] }

// Problems are what is wrong with manifests that were left out.
func (c *Catalogue) Problems() []Problem { return slices.Clone(c.problems) }

// Stale says that files of the directory have come, gone or changed since Load.
func (c *Catalogue) Stale() bool { return c.dir != "" && signature(c.dir) != c.signature }

// signature tells states of a directory apart by names, sizes and times.
func signature(dir string) string {
	var b strings.Builder
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err.Error()
	}
	for _, e := range entries {
		info, err := os.Stat(filepath.Join(dir, e.Name()))
		if err != nil {
			fmt.Fprintf(&b, "%q %v\n", e.Name(), err)
			continue
		}
		fmt.Fprintf(&b, "%q %d %d %v\n", e.Name(), info.Size(), info.ModTime().UnixNano(), info.Mode())
	}
	return b.String()
}
