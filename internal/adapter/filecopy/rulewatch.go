package filecopy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// RuleWatch finds the local files that are no longer ignored after a plain copy, which replaces a
// .gitignore like any other file. The zero value is ready to use.
type RuleWatch struct {
	// top is the directory that is unpacked, if any. Its rules apply below it even without a repository.
	top     string
	written map[string]bool
	// was has the earlier rules of each directory whose .gitignore is written.
	was map[string]string
}

// Note must be called before a file is written.
func (w *RuleWatch) Note(file string) {
	if w.written == nil {
		w.written, w.was = map[string]bool{}, map[string]string{}
	}
	if file = filepath.Clean(file); filepath.Base(file) == ignoreName && !w.written[file] {
		w.was[filepath.Dir(file)] = rulesIn(filepath.Dir(file))
	}
	w.written[file] = true
}

// rulesIn follows no symlink, like git.
func rulesIn(dir string) string {
	if info, err := os.Lstat(filepath.Join(dir, ignoreName)); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(dir, ignoreName)) // a sync deletes nothing beside an unreadable one
	return string(text)
}

// Warnings names the files after the copy.
func (w *RuleWatch) Warnings(ctx context.Context) (warnings []string) {
	var searched []string
	for _, dir := range slices.Sorted(maps.Keys(w.was)) {
		was, now := w.was[dir], rulesIn(dir)
		covered := slices.ContainsFunc(searched, func(top string) bool { _, ok := relative(top, dir); return ok })
		if covered || was == now || was == "" && !strings.Contains(now, "!") {
			continue
		}
		top := cmp.Or(w.top, dir)
		searched = append(searched, top)
		if files, err := w.exposed(ctx, top); err != nil {
			warnings = append(warnings, fmt.Sprintf("%s has changed, and may no longer ignore some files: %v", filepath.Join(dir, ignoreName), err))
		} else if len(files) > 0 {
			warnings = append(warnings, exposedText(files))
		}
	}
	return warnings
}

func (w *RuleWatch) exposed(ctx context.Context, top string) ([]string, error) {
	local, err := OpenLocal(top, nil)
	if err != nil {
		return nil, err
	}
	defer local.Close()
	e := exposure{was: map[string]string{}}
	if e.dest, err = scanLocal(ctx, local, false); err != nil || e.dest.top == nil {
		return nil, err
	}
	for dir, text := range w.was {
		if p, ok := relative(top, dir); ok {
			e.was[p] = text
		}
	}
	files, err := e.find(ctx, side{})
	for i, p := range files {
		files[i] = filepath.Join(top, p)
	}
	return slices.DeleteFunc(files, func(file string) bool { return w.written[file] }), err
}

// relative returns name with slashes, if it is top or below it.
func relative(top, name string) (string, bool) {
	p, err := filepath.Rel(top, name)
	return filepath.ToSlash(p), err == nil && filepath.IsLocal(p)
}
