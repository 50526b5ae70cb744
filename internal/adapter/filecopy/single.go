package filecopy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/wspath"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// PullFile is Pull for one file, whose download has been opened. The report calls it ".".
func (s Sync) PullFile(ctx context.Context, d *Download, dest *Local) (*Report, error) {
	there := &remote{api: s.API, workspace: s.Workspace, id: d.workspace, path: pathOf(d.Info), running: d.Running}
	p, err := s.planFile(ctx, dest, there, fileNode(d.Info), false)
	if err != nil {
		return nil, err
	}
	for _, c := range p.copies {
		received := c.from.version()
		p.intend(c, received)
		_ = p.record.save(ctx) // finish tries again, and warns
		replaced := modified(dest.Path)
		if err := dest.save(ctx, c.mode(), c.to != nil, s.Backups, d.CopyTo); err != nil {
			return nil, err
		}
		dest.setDownloadTime(c.from.modified, replaced)
		p.record.agree(".", received)
	}
	return p.finish(ctx, there), nil
}

// PushFile is Push for one file. The response is nil if nothing was sent.
func (s Sync) PushFile(ctx context.Context, source *Local, dest string) (*Report, *skerryv1.UploadFileResponse, error) {
	at, err := wspath.Clean("path", dest)
	if err != nil {
		return nil, nil, err
	}
	there := &remote{api: s.API, workspace: s.Workspace, path: at, beforeUpload: !s.DryRun}
	old, err := there.file(ctx)
	if err != nil {
		return nil, nil, err
	}
	p, err := s.planFile(ctx, source, there, old, true)
	if err != nil {
		return nil, nil, err
	}
	var res *skerryv1.UploadFileResponse
	for _, c := range p.copies {
		if c.to != nil && !s.Overwrite {
			res, err = s.replaceFile(ctx, p, source, there)
			return p.finish(ctx, there), res, err
		}
		p.intend(c, c.from.version())
		_ = p.record.save(ctx) // finish tries again, and warns
		var sent version
		if res, sent, err = s.sendFile(ctx, source, dest, c); err != nil {
			return nil, nil, err
		}
		p.record.agree(".", sent)
		if before := res.Snapshot.GetParent(); before != "" && s.Overwrite {
			p.nameReplacedFile(ctx, there, before, sent)
		}
	}
	return p.finish(ctx, there), res, nil
}

// replaceFile sends the planned file as an archive, because only that can name what it may replace.
// The response is nil if the report has a failure.
func (s Sync) replaceFile(ctx context.Context, p *planner, source *Local, there *remote) (*skerryv1.UploadFileResponse, error) {
	u := upload{copies: p.copies}
	packer := u.packer(source, there, true)
	packer.root, packer.entries[0].local = source.root, source.name
	packer.entries[0].modified = u.copies[0].from.modified
	sent := func() version { return u.copies[0].uploaded(versions{".": packer.sent[source.name]}) }
	packer.packed = func() {
		p.intend(u.copies[0], sent())
		_ = p.record.save(ctx) // finish tries again, and warns
	}
	res, err := packer.Upload(ctx, s.API, u.header(s, there), io.Discard)
	if err := errors.Join(append(packer.Skipped, err)...); err != nil {
		return nil, err
	}
	p.report.refused(nil, res.Archive, there.path)
	if len(p.report.Failures) > 0 {
		return nil, nil //nolint:nilnil // the report has the reason
	}
	v := sent()
	p.record.agree(".", v)
	p.nameReplacedFile(ctx, there, res.Snapshot.GetParent(), v) // an older runner replaces anything
	res.File = &skerryv1.FileInfo{Path: there.path, Type: "file", Size: uint64(v.Size), Mode: uint32(u.copies[0].mode()), Digest: fmt.Sprintf("sha256:%x", v.Content)}
	res.Archive = nil
	return res, nil
}

// Shares reports whether a local path and a workspace's path have been copied to each other.
func (s Sync) Shares(ctx context.Context, local *Local, at string) bool {
	there := &remote{api: s.API, workspace: s.Workspace, path: at}
	_, _ = there.file(ctx) // even an error identifies the workspace
	return openRecord(s.CacheDir, pair{local.Path, at}, there.id, s.Workspace.GetBranch()).shared(".").exists()
}

func (s Sync) planFile(ctx context.Context, local *Local, there *remote, far *node, push bool) (*planner, error) {
	near, err := local.fileNode(ctx)
	if err != nil {
		return nil, err
	}
	if push && near == nil {
		return nil, local.explain(fs.ErrNotExist)
	}
	p, err := s.newPlanner(ctx, local, there, side{top: near}, side{top: far}, push)
	if err != nil {
		return nil, err
	}
	p.copies = []step{{path: ".", from: p.source.top, to: p.dest.top}}
	p.settle()
	return p, nil
}

func (s Sync) sendFile(ctx context.Context, source *Local, dest string, c step) (*skerryv1.UploadFileResponse, version, error) {
	f, info, err := source.Open()
	if err != nil {
		return nil, version{}, err
	}
	defer func() { _ = f.Close() }()
	header := &skerryv1.UploadHeader{Workspace: s.Workspace, Path: dest, Concurrent: s.Concurrent, Mode: uint32(c.mode()), SizeHint: uint64(info.Size()),
		Modified: timestamppb.New(info.ModTime())}
	if s.Overwrite {
		header.IfExists = "overwrite"
	}
	sum := sha256.New()
	res, err := Upload(ctx, s.API, header, io.TeeReader(Steady(f, source.Path), sum))
	sent := c.from.version()
	sent.Size, sent.Content = int64(res.GetBytesWritten()), string(sum.Sum(nil))
	return res, sent, err
}

// nameReplacedFile asks what the snapshot before the upload had. A command may have ended since the comparison.
func (p *planner) nameReplacedFile(ctx context.Context, there *remote, snapshot string, sent version) {
	before := *there
	before.snapshot = snapshot
	old, err := before.file(ctx)
	if err != nil || old != nil && p.changed(".", old) && !old.version().same(sent) {
		p.report.Overwritten = append(p.report.Overwritten, there.restoration(snapshot, "."))
	}
}

// file describes the file at r's path, or returns nil. An upload explains what is wrong with the path.
func (r *remote) file(ctx context.Context) (*node, error) {
	ctx, cancel := context.WithCancel(ctx)
	d, id, err := openDownload(ctx, r.api, r.request(""))
	cancel() // the header is enough
	r.id = id
	if isAboutPath(err) {
		return nil, nil //nolint:nilnil // a nil node is a missing entry
	} else if err != nil {
		return nil, err
	}
	defer d.Close()
	r.path = pathOf(d.Info)
	return fileNode(d.Info), nil
}

func isAboutPath(err error) bool {
	p := problem.Of(err)
	return p.GetField() == "path" || p.GetReason() == problem.NotAFile
}

func pathOf(info *skerryv1.FileInfo) string {
	return strings.TrimPrefix(path.Clean("/"+cmp.Or(string(info.RawPath), info.Path)), "/")
}

func fileNode(info *skerryv1.FileInfo) *node {
	n := &node{mode: fs.FileMode(info.Mode & 0o777), size: int64(info.Size), modified: info.Mtime.AsTime()}
	sum, _ := hex.DecodeString(strings.TrimPrefix(info.Digest, "sha256:")) // Download.CopyTo refuses a wrong one
	copy(n.sum[:], sum)
	return n
}

// fileNode describes the regular file at the path, or returns nil.
func (l *Local) fileNode(ctx context.Context) (*node, error) {
	info, err := l.root.Lstat(l.name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil //nolint:nilnil // a nil node is a missing entry
	case err != nil:
		return nil, l.explain(err)
	case !info.Mode().IsRegular():
		return nil, l.notAFile()
	}
	n := &node{mode: info.Mode(), size: info.Size(), modified: info.ModTime()}
	n.sum, err = digestOf(ctx, l.root, l.name)
	return n, l.explain(err)
}
