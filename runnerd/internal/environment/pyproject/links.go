package pyproject

import (
	"context"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// ScanLinks selects what --find-links offers: the package files of a directory, or one file.
func ScanLinks(ctx context.Context, v *workspace.View, name string) (*Project, error) {
	p := &Project{view: v, flat: true}
	content, info, err := v.Open(ctx, name)
	if err == nil {
		p.files = []*skerryv1.FileInfo{info}
		return p, content.Close()
	}
	if p.files, err = p.list(ctx, name); err != nil {
		return nil, err
	}
	p.files = slices.DeleteFunc(p.files, func(f *skerryv1.FileInfo) bool { return f.Type == "dir" || !filePattern.MatchString(f.Path) })
	return p, nil
}

// MissingLinks offers no packages. It lists name as omitted, so that a failed install can say what to upload.
func MissingLinks(name string) *Project { return &Project{omitted: []string{name}} }

// Standalone returns a project that has only a pyproject.toml with this text.
func Standalone(text string) *Project { return &Project{Dir: ".", manifest: text} }
