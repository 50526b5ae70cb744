package mcp

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/filetools/instancegrep"
	"skerry.internal/internal/filetools/pathglob"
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

func noSkipIgnored() error {
	return problem.Invalid("skip_ignored", "remove it", "does not apply in an instance")
}

func newSearch(dir, field, pattern, cursor string, skipIgnored bool) (s search, err error) {
	if skipIgnored {
		return s, noSkipIgnored()
	}
	if s.skip, err = strconv.Atoi(cmp.Or(cursor, "0")); err != nil || s.skip < 0 || s.skip > 100_000 {
		return s, problem.Invalid("cursor", "pass it unchanged, or narrow the path", "is not valid")
	}
	s.dir, s.glob, err = instancegrep.Split(dir, field, pattern)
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

// GrepFiles implements Files.
func (f instanceFiles) GrepFiles(ctx context.Context, req *connect.Request[skerryv1.GrepFilesRequest]) (*connect.Response[skerryv1.GrepFilesResponse], error) {
	m := req.Msg
	if m.GetSkipIgnored() {
		return nil, noSkipIgnored()
	}
	query := &skerryv1.GrepInstanceFilesRequest{InstanceId: f.in.Instance, User: f.in.User, Path: m.Path, Pattern: m.Pattern, Regex: m.Regex,
		CaseSensitive: m.CaseSensitive, Glob: m.Glob, Encoding: m.Encoding, Limit: m.Limit, PageToken: m.PageToken}
	return inTime(ctx, "narrow the path, or use grep in run_shell", func(ctx context.Context) (*skerryv1.GrepFilesResponse, error) {
		found, err := invoke(ctx, f.search.GrepInstanceFiles, query)
		if problem.Of(err).GetReason() == problem.Unsupported || connect.CodeOf(err) == connect.CodeUnimplemented {
			found, err = f.grepDownload(ctx, query)
		}
		return &skerryv1.GrepFilesResponse{Matches: found.GetMatches(), NextPageToken: found.GetNextPageToken(),
			SearchedFiles: found.GetSearchedFiles(), BinaryFiles: found.GetBinaryFiles()}, err
	})
}

// grepDownload searches here, for a runner or an instance that is too old to do it.
func (f instanceFiles) grepDownload(ctx context.Context, query *skerryv1.GrepInstanceFilesRequest) (*skerryv1.GrepInstanceFilesResponse, error) {
	page, err := instancegrep.New(query)
	if err != nil {
		return nil, err
	}
	top, err := f.in.Stat(ctx, page.Path)
	if err != nil {
		return nil, err
	}
	if err := page.Resolve(top.GetName()); err != nil {
		return nil, err
	}
	isDir := top.GetType() == instanceio.Directory
	content, err := f.in.Open(ctx, page.Path, isDir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = content.Close() }()
	return page.Result, page.Download(ctx, content, isDir)
}
