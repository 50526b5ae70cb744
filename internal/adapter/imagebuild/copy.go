package imagebuild

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Visitor gets an entry and its content.
type Visitor func(*tar.Header, io.Reader) error

// Source is a file, or the contents of a directory.
type Source struct {
	// Name is the name of a file, and empty for a directory.
	Name string
	// Walk visits the file, or the directory's entries with relative names, parents first.
	// It may be called several times.
	Walk func(Visitor) error
	// Archive is set for the contents of an archive, which keep their modes and are not filtered.
	Archive bool
}

// Target is where and how sources are copied.
type Target struct {
	// Path may be relative to the working directory. Files go into it if it is a directory
	// or ends with a slash.
	Path string
	// Owner is USER or USER:GROUP. Empty keeps the owners of the sources.
	Owner string
	// Mode replaces the mode of files and directories, unless it is nil.
	Mode *uint32
	// SymbolicMode changes their modes as chmod does, unless it is empty.
	SymbolicMode string
	// Selection is applied by CopyFrom, and by the caller of Copy.
	Selection Selection
	// BuildKit applies its rules: a symlink at Path is followed, directories that exist below Path
	// get the source's owner and mode, new parents get Mode, and an unknown Owner is ignored.
	BuildKit bool
}

// Copy copies sources into the stage. Their modification times do not affect the cache.
func (s *Stage) Copy(ctx context.Context, sources []Source, to Target) error {
	before, err := digestOf(ctx, sources)
	if err != nil {
		return err
	}
	to = s.resolve(to)
	return s.apply(ctx, step{inputs: []any{"copy", before, to}, change: func(ctx context.Context, m machine) error {
		return unchanged(sources, before, func(sources []Source) error { return m.copy(ctx, sources, to) })
	}})
}

func digestOf(ctx context.Context, sources []Source) ([]byte, error) {
	sum := sha256.New()
	for _, source := range hashed(sources, sum) {
		if err := source.Walk(func(*tar.Header, io.Reader) error { return ctx.Err() }); err != nil {
			return nil, err
		}
	}
	return sum.Sum(nil), nil
}

// unchanged fails unless the sources still have their digest when use walks them.
func unchanged(sources []Source, digest []byte, use func([]Source) error) error {
	sum := sha256.New()
	err := use(hashed(sources, sum))
	if err == nil && !slices.Equal(digest, sum.Sum(nil)) {
		err = errors.New("the files changed while they were copied; build again")
	}
	return err
}

// Unpack unpacks an uncompressed tar archive into a directory, for root. It reads the archive
// once, and caches nothing under its content.
func (s *Stage) Unpack(ctx context.Context, archive io.Reader, dir string) error {
	source := Source{Walk: func(visit Visitor) error { return WalkArchive(archive, visit) }}
	image, err := s.execute(ctx, step{change: func(ctx context.Context, m machine) error {
		return m.copy(ctx, []Source{source}, s.resolve(Target{Path: dir, Owner: "0"}))
	}})
	if err == nil { // the name keeps it out of the list of images
		image, err = s.builder.tag(ctx, &skerryv1.TagImageRequest{Image: image.Id, Name: cacheName(image.Id), Cache: true})
	}
	if err == nil {
		s.image, s.missing = image, nil
	}
	return err
}

// hashed returns sources that describe themselves to sum as they are walked.
func hashed(sources []Source, sum io.Writer) (out []Source) {
	for _, source := range sources {
		out = append(out, Source{Name: source.Name, Archive: source.Archive, Walk: func(visit Visitor) error {
			_, _ = fmt.Fprintf(sum, "source %q %t\n", source.Name, source.Archive)
			return source.Walk(func(h *tar.Header, content io.Reader) error {
				_, _ = fmt.Fprintf(sum, "%q %d %o %d %d %q %d %q\n", h.Name, h.Typeflag, h.Mode, h.Uid, h.Gid, h.Linkname, h.Size, h.PAXRecords[paxComment])
				content = io.TeeReader(io.LimitReader(content, h.Size), sum)
				if err := visit(h, content); err != nil {
					return err
				}
				_, err := io.Copy(io.Discard, content)
				return err
			})
		}})
	}
	return out
}

// resolve makes the path absolute. It ends with a slash if it must be a directory.
func (s *Stage) resolve(to Target) Target {
	base := to.Path[strings.LastIndexByte(to.Path, '/')+1:]
	if to.Path = s.absolute(to.Path); base == "" || base == "." || base == ".." {
		to.Path += "/"
	}
	return to
}

// CopyFrom copies the files of another stage that match the patterns.
func (s *Stage) CopyFrom(ctx context.Context, from *Stage, patterns []string, to Target) error {
	if err := from.flush(ctx); err != nil {
		return err
	}
	to = s.resolve(to)
	return s.apply(ctx, step{inputs: []any{"copy from", from.image.Id, patterns, to}, change: func(ctx context.Context, m machine) error {
		return s.builder.inMachine(ctx, &skerryv1.InstanceSpec{Image: from.image.Id, Network: skerryv1.NetworkNone}, func(other machine) error {
			sources, err := to.Selection.Sources(patterns, func(patterns []string) ([]Source, error) { return other.sources(ctx, patterns) })
			if err != nil {
				return err
			}
			return m.copy(ctx, sources, to)
		})
	}})
}

// WalkArchive visits the files, directories and links of an uncompressed tar archive.
func WalkArchive(r io.Reader, visit Visitor) error {
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, r) // a checksum or an error may follow
			return err
		}
		if err != nil {
			return err
		}
		switch h.Typeflag {
		case tar.TypeReg, tar.TypeGNUSparse:
			h.Typeflag = tar.TypeReg
		case tar.TypeDir, tar.TypeSymlink, tar.TypeLink:
			h.Size = 0
		default:
			continue
		}
		if err := visit(h, archive); err != nil {
			return err
		}
	}
}
