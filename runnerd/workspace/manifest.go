package workspace

import (
	"context"
	"encoding/hex"
	"io"
	"path"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/api/uploadnote"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// manifestPart is the approximate size of one message, in bytes.
	manifestPart = 128 << 10
	// maxIgnoreFile limits a .gitignore file in a manifest.
	maxIgnoreFile = 1 << 20
)

// manifest is one call of Export.Manifest.
type manifest struct {
	view        *View
	top         string // with a trailing slash, or "" for the root
	skipIgnored bool
	ignore      ignorer
	send        func(*skerryv1.DownloadFileResponse) error

	part  *skerryv1.DownloadFileResponse
	bytes int
}

// Manifest describes everything below the directory of a committed view, in several messages.
func (ex *Export) Manifest(ctx context.Context, skipIgnored bool, send func(*skerryv1.DownloadFileResponse) error) error {
	m := &manifest{view: ex.view, skipIgnored: skipIgnored, send: send, part: &skerryv1.DownloadFileResponse{}}
	if ex.path != "" && ex.path != "." {
		m.top = ex.path + "/"
	}
	m.ignore = ignorer{source: ex.view.source(), searched: strings.TrimSuffix(m.top, "/")}
	err := m.addRulesAbove(ctx)
	if err == nil {
		err = m.addDir(ctx, m.top, ex.dir)
	}
	if err != nil {
		return storeError("path", err)
	}
	return send(m.part)
}

func (m *manifest) addRulesAbove(ctx context.Context) error {
	prefix := ""
	for name := range strings.SplitAfterSeq(m.top, "/") {
		if name == "" {
			break
		}
		if err := m.addRules(ctx, prefix, m.ignore.enter(ctx, prefix).entries); err != nil {
			return err
		}
		prefix += name
	}
	return nil
}

func (m *manifest) addDir(ctx context.Context, prefix string, dir cas.Entry) error {
	entries, err := m.ignore.readDir(ctx, prefix, dir)
	if err != nil {
		return err
	}
	if err := m.addRules(ctx, prefix, entries); err != nil {
		return err
	}
	for _, e := range entries {
		p := prefix + e.Name
		x := m.describe(ctx, p, e)
		m.part.Manifest = append(m.part.Manifest, x)
		err := m.grew(len(x.Path) + len(x.SymlinkTarget) + 64)
		if err == nil && e.Type == cas.TypeDir && !x.Sensitive && !x.Ignored {
			err = m.addDir(ctx, p+"/", e)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (m *manifest) describe(ctx context.Context, p string, e cas.Entry) *skerryv1.ManifestEntry {
	x := &skerryv1.ManifestEntry{Path: []byte(p[len(m.top):]), Type: e.Type.String()}
	if x.Sensitive = m.view.floor().CheckRead("", p) != nil; x.Sensitive {
		return x
	}
	x.Mode = e.Mode
	x.ModifiedNs = uploadnote.Nanoseconds(e.MTime)
	switch e.Type {
	case cas.TypeFile:
		x.Size = uint64(e.Size)
		x.Sha256, _ = hex.DecodeString(strings.TrimPrefix(e.Digest.String(), "sha256:")) // a digest is hexadecimal
	case cas.TypeSymlink:
		x.SymlinkTarget = []byte(e.Target)
	case cas.TypeDir:
		x.Ignored = m.skipIgnored && m.ignore.ignored(ctx, p, true)
	}
	return x
}

func (m *manifest) addRules(ctx context.Context, prefix string, entries []cas.Entry) error {
	e, ok := findEntry(entries, ".gitignore")
	if !ok || e.Type != cas.TypeFile {
		return nil
	}
	if e.Size > maxIgnoreFile {
		return problem.Limit("path", "1048576 bytes per .gitignore file", "shorten "+Display(clip(prefix))+e.Name)
	}
	f, _, err := m.view.source().open(ctx, located{path.Join(prefix, e.Name), e})
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	m.part.IgnoreFiles = append(m.part.IgnoreFiles, &skerryv1.IgnoreFile{Directory: []byte(strings.TrimSuffix(prefix, "/")), Text: text})
	return m.grew(len(prefix) + len(text))
}

// grew sends the message once it is full.
func (m *manifest) grew(bytes int) error {
	if m.bytes += bytes; m.bytes < manifestPart {
		return nil
	}
	full := m.part
	m.part, m.bytes = &skerryv1.DownloadFileResponse{}, 0
	return m.send(full)
}
