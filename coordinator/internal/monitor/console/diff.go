package console

import (
	"strings"

	"github.com/rogpeppe/go-internal/diff"
)

const (
	// maxDiffPages of ReadFile, with up to 2,000 lines or 40 KiB each, are compared.
	maxDiffPages = 8
	maxDiffLines = 1500
	maxDiffBytes = 48 << 10
)

type diffData struct {
	place
	From  string
	Lines []diffLine
	// Before and After report which snapshots have the file.
	Before, After bool
	Binary        bool
	// Directory is the URL of the listing, if either snapshot has a directory at the path.
	Directory string
	// Partial is set if the files or their differences are too long to show whole.
	Partial bool
}

type diffLine struct{ Class, Text string }

// diffPage compares one file in the snapshots from and snapshot.
func diffPage(v *visit) (any, error) {
	p, err := placeOf(v)
	if err != nil {
		return nil, err
	}
	d := diffData{place: p, From: v.Query("from")}
	var before []byte
	if d.From != "" {
		if before, err = d.read(v, place{Workspace: p.Workspace, Snapshot: d.From, Path: p.Path}); err != nil {
			return nil, err
		}
	}
	after, err := d.read(v, p)
	d.Before, d.After = before != nil, after != nil
	if err == nil && !d.Binary {
		d.compare(before, after)
	}
	return d, err
}

// read returns the decoded text of a file. It returns nil if the snapshot lacks the file.
func (d *diffData) read(v *visit, p place) ([]byte, error) {
	text, line := []byte{}, uint64(1)
	for page := 0; line != 0 && page < maxDiffPages; page++ {
		res, err := readFile(v, p, line)
		if isDirectory(err) {
			d.Directory = p.Link("files", p.Path)
		}
		if isDirectory(err) || isAbsent(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		text, line = append(text, res.Text...), res.NextOffset
		d.Binary, d.Partial = d.Binary || res.Binary, d.Partial || res.OmittedBytes > 0
	}
	d.Partial = d.Partial || line != 0
	return text, nil
}

func (d *diffData) compare(before, after []byte) {
	_, hunks, differ := strings.Cut(string(diff.Diff("a", before, "b", after)), "\n@@")
	if !differ {
		return
	}
	size := 0
	for line := range strings.Lines("@@" + hunks) {
		if size += len(line); size > maxDiffBytes || len(d.Lines) == maxDiffLines {
			d.Partial = true
			return
		}
		d.Lines = append(d.Lines, diffLine{map[byte]string{'+': "add", '-': "del", '@': "hunk"}[line[0]], line})
	}
}
