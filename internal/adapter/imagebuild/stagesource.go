package imagebuild

import (
	"archive/tar"
	"context"
	"fmt"
	"path"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
)

// IsPattern reports whether a source has wildcards. Such a source may match nothing.
func IsPattern(source string) bool { return strings.ContainsAny(source, "*?[") }

// sources finds files and directories of the machine. Relative patterns start at its root.
func (m machine) sources(ctx context.Context, patterns []string) (all []Source, _ error) {
	for _, pattern := range patterns {
		names, err := m.glob(ctx, path.Clean("/"+pattern))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			source, err := m.source(ctx, name)
			if err == nil {
				all = append(all, source)
			} else if !IsPattern(pattern) || !isMissing(err) {
				return nil, err
			}
		}
	}
	return all, nil
}

func isMissing(err error) bool {
	return connect.CodeOf(err) == connect.CodeNotFound && problem.Of(err).GetField() == "path" || problem.Of(err).GetReason() == problem.NotAFile
}

// glob expands the wildcards of a clean absolute path. The results need not exist.
func (m machine) glob(ctx context.Context, pattern string) (names []string, _ error) {
	if !IsPattern(pattern) {
		return []string{pattern}, nil
	}
	dirs, err := m.glob(ctx, path.Dir(pattern))
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		list, err := m.List(ctx, dir)
		if err != nil && !isMissing(err) {
			return nil, err
		}
		for _, e := range list.GetEntries() {
			if ok, err := path.Match(path.Base(pattern), e.Name); err != nil {
				return nil, fmt.Errorf("%s: %w", pattern, err)
			} else if ok {
				names = append(names, path.Join(dir, e.Name))
			}
		}
	}
	return names, nil
}

func (m machine) source(ctx context.Context, name string) (s Source, _ error) {
	info, err := m.Stat(ctx, name)
	if err != nil {
		return s, err
	}
	isDir := info.GetType() == instanceio.Directory
	if !isDir {
		s.Name = path.Base(name)
	}
	s.Walk = func(visit Visitor) error {
		content, err := m.Open(ctx, name, isDir)
		if err != nil {
			return err
		}
		defer func() { _ = content.Close() }()
		if isDir {
			return WalkArchive(content, visit)
		}
		return visit(&tar.Header{Typeflag: tar.TypeReg, Name: path.Base(name), Size: int64(info.GetSize()), Mode: int64(info.GetMode()),
			Uid: int(info.GetUid()), Gid: int(info.GetGid()), ModTime: info.GetModified().AsTime()}, content)
	}
	return s, nil
}
