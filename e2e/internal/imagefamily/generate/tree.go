package main

import (
	"archive/tar"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// tree has the entries of a layer by name.
type tree map[string]entry

type entry struct {
	mode   fs.FileMode
	source string // the host's file with the content, if any
	size   int64  // of the source
	text   string // follows the source's content, or is a link's target
}

func text(content string) entry { return entry{mode: 0o644, text: content} }

// add merges a directory of the host into the tree.
func (t tree) add(prefix, dir string) error {
	return filepath.Walk(dir, func(file string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		e := entry{mode: info.Mode(), source: file, size: info.Size()}
		if e.mode.Type() == fs.ModeSymlink {
			e.text, err = os.Readlink(file)
		}
		t[prefix+strings.TrimPrefix(file, dir)] = e
		return err
	})
}

func (t tree) addParents() {
	for name := range maps.Clone(t) {
		for dir := path.Dir(name); dir != "." && !t[dir].mode.IsDir(); dir = path.Dir(dir) {
			t[dir] = entry{mode: fs.ModeDir | 0o755}
		}
	}
}

// names are in the order of a walk, as in the layers that Docker writes.
func (t tree) names() []string {
	var names []string
	for name := range t {
		names = append(names, strings.ReplaceAll(name, "/", "\x00"))
	}
	slices.Sort(names)
	for i, name := range names {
		names[i] = strings.ReplaceAll(name, "\x00", "/")
	}
	return names
}

// byteCode is how Python checks that a .pyc file is current. See PEP 552.
type byteCode int

const (
	checkedByHash byteCode = iota
	checkedByTime
)

// write gives each thousand entries the next second after start.
func (t tree) write(w *layerWriter, start int64, code byteCode) error {
	t.addParents()
	names, times := t.names(), map[string]int64{}
	for i, name := range names {
		times[name] = start + int64(i/1000)
	}
	for _, name := range names {
		header, data, err := t[name].read()
		if err != nil {
			return err
		}
		header.Name, header.ModTime = name, time.Unix(times[name], 0)
		if header.Typeflag == tar.TypeDir {
			header.Name += "/"
		}
		var source stamp
		if module, ok := strings.CutSuffix(name, ".cpython-312.pyc"); ok && code == checkedByTime {
			module = strings.Replace(module, "/__pycache__/", "/", 1) + ".py"
			source = stamp{times[module], t[module].size}
		}
		if err := w.add(header, data, source); err != nil {
			return err
		}
	}
	return nil
}

func (e entry) read() (header *tar.Header, data []byte, err error) {
	header = &tar.Header{Mode: int64(e.mode.Perm())}
	switch e.mode.Type() {
	case fs.ModeDir:
		header.Typeflag = tar.TypeDir
	case fs.ModeSymlink:
		header.Typeflag, header.Linkname = tar.TypeSymlink, e.text
	default:
		if e.source != "" {
			data, err = os.ReadFile(e.source)
		}
		data = append(data, e.text...)
		header.Typeflag, header.Size = tar.TypeReg, int64(len(data))
	}
	return header, data, err
}
