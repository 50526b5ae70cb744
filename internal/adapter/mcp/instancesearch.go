package mcp

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linesearch"
	"skerry.internal/internal/pathglob"
	"skerry.internal/internal/textform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// search is what the lists and searches of an instance's files share.
type search struct {
	dir  string
	glob *pathglob.Glob
	// skip counts the results of earlier pages. It is the cursor.
	skip int
}

// newSearch moves the fixed beginning of an absolute pattern into the directory.
func newSearch(dir, field, pattern, cursor string, skipIgnored bool) (s search, err error) {
	if skipIgnored {
		return s, problem.Invalid("skip_ignored", "remove it", "does not apply in an instance")
	}
	if s.skip, err = strconv.Atoi(cmp.Or(cursor, "0")); err != nil || s.skip < 0 || s.skip > 100_000 {
		return s, problem.Invalid("cursor", "pass it unchanged, or narrow the path", "is not valid")
	}
	if s.dir = cmp.Or(dir, "."); path.IsAbs(pattern) {
		s.dir, pattern = doublestar.SplitPattern(pattern)
		pattern = "./" + pattern
	}
	s.glob, err = pathglob.Parse(field, cmp.Or(pattern, "*"))
	return s, err
}

// readAhead is how many directories a walk lists concurrently. Each takes a process in the instance.
const readAhead = 8

// walker visits the matching entries in order of their paths. It follows no symlink, and
// enters neither .git nor the kernel's directories.
type walker struct {
	search
	in        instanceio.Files
	recursive bool
	visit     func(*skerryv1.FileInfo) error
}

func (s search) walk(ctx context.Context, in instanceio.Files, recursive bool, visit func(*skerryv1.FileInfo) error) error {
	top, err := in.List(ctx, s.dir)
	if err != nil {
		return err
	}
	if top.File.GetType() != instanceio.Directory {
		return problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "read it with read_file", "%s is not a directory", pathText(s.dir))
	}
	w := &walker{search: s, in: in, recursive: recursive, visit: visit}
	return w.entries(ctx, top, s.glob.Start(""))
}

func (w *walker) entries(ctx context.Context, dir *skerryv1.ListInstanceFilesResponse, at pathglob.Reach) error {
	for batch := range slices.Chunk(dir.Entries, readAhead) {
		below, err := w.listAll(ctx, dir.File.GetName(), batch, at)
		for i := 0; err == nil && i < len(batch); i++ {
			next := w.glob.Step(at, batch[i].Name)
			if w.glob.Done(next) {
				err = w.visit(fileInfo(path.Join(dir.File.GetName(), batch[i].Name), batch[i]))
			}
			if err == nil && below[i] != nil {
				err = w.entries(ctx, below[i], next)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listAll lists those of the entries that the walk enters. It skips one that vanished or that the user cannot read.
func (w *walker) listAll(ctx context.Context, dir string, entries []*skerryv1.InstanceFile, at pathglob.Reach) (below [readAhead]*skerryv1.ListInstanceFilesResponse, _ error) {
	var all errgroup.Group
	for i, e := range entries {
		name := path.Join(dir, e.Name)
		if w.recursive && e.Type == instanceio.Directory && e.Name != ".git" && name != "/proc" && name != "/sys" && w.glob.Open(w.glob.Step(at, e.Name)) {
			all.Go(func() (err error) {
				if below[i], err = w.in.List(ctx, name); problem.Of(err).GetField() == "path" {
					return nil
				}
				return err
			})
		}
	}
	err := all.Wait()
	return below, err
}

// ListFiles implements Files.
func (f instanceFiles) ListFiles(ctx context.Context, req *connect.Request[skerryv1.ListFilesRequest]) (*connect.Response[skerryv1.ListFilesResponse], error) {
	m := req.Msg
	s, err := newSearch(m.Path, "glob", m.Glob, m.PageToken, m.GetSkipIgnored())
	if err != nil {
		return nil, err
	}
	return inTime(ctx, "narrow the path", func(ctx context.Context) (*skerryv1.ListFilesResponse, error) {
		out, seen := &skerryv1.ListFilesResponse{}, 0
		err := s.walk(ctx, f.in, m.Recursive || strings.Contains(m.Glob, "/"), func(info *skerryv1.FileInfo) error {
			if len(out.Files) == int(cmp.Or(m.Limit, 500)) {
				out.NextPageToken = strconv.Itoa(seen)
				return fs.SkipAll
			}
			if seen++; seen > s.skip {
				out.Files = append(out.Files, info)
			}
			return nil
		})
		if errors.Is(err, fs.SkipAll) {
			err = nil
		}
		return out, err
	})
}

// GlobFiles implements Files.
func (f instanceFiles) GlobFiles(ctx context.Context, req *connect.Request[skerryv1.GlobFilesRequest]) (*connect.Response[skerryv1.GlobFilesResponse], error) {
	s, err := newSearch(req.Msg.Path, "pattern", req.Msg.Pattern, "", req.Msg.GetSkipIgnored())
	if err != nil {
		return nil, err
	}
	return inTime(ctx, "narrow the path, or use find in run_shell", func(ctx context.Context) (*skerryv1.GlobFilesResponse, error) {
		out := &skerryv1.GlobFilesResponse{}
		return out, s.walk(ctx, f.in, true, func(info *skerryv1.FileInfo) error {
			if info.Type != "dir" {
				older, _ := slices.BinarySearchFunc(out.Files, info, func(a, b *skerryv1.FileInfo) int { return cmp.Or(b.Mtime.AsTime().Compare(a.Mtime.AsTime()), -1) })
				out.Files, out.Total = slices.Insert(out.Files, older, info), out.Total+1
				out.Files = out.Files[:min(len(out.Files), int(cmp.Or(req.Msg.Limit, listedFiles)))]
			}
			return nil
		})
	})
}

// GrepFiles implements Files. It reads a directory as one archive.
func (f instanceFiles) GrepFiles(ctx context.Context, req *connect.Request[skerryv1.GrepFilesRequest]) (*connect.Response[skerryv1.GrepFilesResponse], error) {
	m, g := req.Msg, &instanceGrep{limit: int(cmp.Or(req.Msg.Limit, 100))}
	var errs [3]error
	g.search, errs[0] = newSearch(m.Path, "glob", m.Glob, m.PageToken, m.GetSkipIgnored())
	g.pattern, errs[1] = linesearch.ParsePattern(m.Pattern, m.Regex, m.CaseSensitive)
	g.encoding, errs[2] = textform.Lookup(m.Encoding)
	if err := cmp.Or(errs[:]...); err != nil {
		return nil, err
	}
	return inTime(ctx, "narrow the path, or use grep in run_shell", func(ctx context.Context) (*skerryv1.GrepFilesResponse, error) {
		top, err := f.in.Stat(ctx, g.dir)
		if err != nil {
			return nil, err
		}
		if top.GetName() == "/" {
			return nil, problem.Invalid("path", "name a directory, such as /etc or that of your project", "the whole file system cannot be searched")
		}
		content, err := f.in.Open(ctx, g.dir, top.GetType() == instanceio.Directory)
		if err != nil {
			return nil, err
		}
		defer func() { _ = content.Close() }()
		if top.GetType() == instanceio.Directory {
			return &g.out, g.archive(ctx, top.Name, tar.NewReader(content))
		}
		return &g.out, g.file(ctx, top.GetName(), content)
	})
}

// instanceGrep is one page of a search.
type instanceGrep struct {
	search
	pattern     *linesearch.Pattern
	encoding    textform.Encoding
	limit, seen int
	out         skerryv1.GrepFilesResponse
	buffer      [64 << 10]byte
}

func (g *instanceGrep) archive(ctx context.Context, dir string, archive *tar.Reader) error {
	for g.out.NextPageToken == "" {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && h.Typeflag == tar.TypeReg && g.glob.Match(path.Clean(h.Name)) && !strings.Contains("/"+h.Name, "/.git/") {
			err = g.file(ctx, path.Join(dir, h.Name), archive)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *instanceGrep) file(ctx context.Context, name string, content io.Reader) error {
	s := linesearch.File{Context: ctx, Pattern: g.pattern, Most: g.skip + g.limit - g.seen + 1, Growing: true, Decoder: textform.Decoder{Named: g.encoding}}
	err := s.Search(func(add func([]byte) error) error {
		_, err := io.CopyBuffer(pieces(add), content, g.buffer[:])
		return err
	})
	if err != nil || s.Binary {
		g.out.BinaryFiles++
		return err
	}
	g.out.SearchedFiles++
	for _, match := range s.Found {
		if len(g.out.Matches) == g.limit {
			g.out.NextPageToken = strconv.Itoa(g.seen)
			break
		}
		if g.seen++; g.seen > g.skip {
			match.Path = strings.ToValidUTF8(name, "\uFFFD")
			g.out.Matches = append(g.out.Matches, match)
		}
	}
	return nil
}

type pieces func([]byte) error

// Write implements io.Writer.
func (add pieces) Write(p []byte) (int, error) { return len(p), add(p) }
