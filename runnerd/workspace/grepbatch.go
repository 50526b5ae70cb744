package workspace

import (
	"context"

	"skerry.internal/cas"
	"skerry.internal/internal/filetools/linesearch"
	"skerry.internal/internal/filetools/textform"
)

// grepBatch is some files and, once done is closed, what was found in them.
type grepBatch struct {
	files    []located
	bytes    int64
	done     chan struct{}
	searched []linesearch.File
	err      error

	// kept are the matches in searched. Files from end on are of a later page.
	kept, end int
}

func (b *grepBatch) search(ctx context.Context, req *Grep, source fileSource) error {
	named, err := textform.Lookup(req.Encoding)
	if err != nil {
		return err
	}
	b.searched, b.end = make([]linesearch.File, len(b.files)), len(b.files)
	for i, f := range b.files {
		b.searched[i] = linesearch.File{Context: ctx, Pattern: req.Pattern, Most: req.Limit + 1, Decoder: textform.Decoder{Named: named}}
		if f.path == req.After.Path {
			b.searched[i].After = req.After.Line
		}
	}
	return source.scan(ctx, b)
}

// skim reads small files in store order, which is fast, and large ones separately.
func (b *grepBatch) skim(ctx context.Context, store *cas.Skimmer) error {
	small := make(map[cas.Digest][]int, len(b.files))
	var digests []cas.Digest
	for i, f := range b.files {
		if !f.entry.Chunks.IsZero() || f.entry.Size == 0 {
			continue
		}
		if small[f.entry.Digest] == nil {
			digests = append(digests, f.entry.Digest)
		}
		small[f.entry.Digest] = append(small[f.entry.Digest], i)
	}
	err := store.Objects(ctx, digests, func(d cas.Digest, content []byte) error {
		for _, i := range small[d] {
			if err := b.file(i, func(add func([]byte) error) error { return add(content) }); err != nil {
				return err
			}
		}
		return nil
	})
	for i, f := range b.files {
		if err == nil && !f.entry.Chunks.IsZero() {
			err = b.file(i, func(add func([]byte) error) error { return store.File(ctx, f.entry, add) })
		}
	}
	return err
}

// file searches one file, whose content read passes on.
func (b *grepBatch) file(i int, read func(add func([]byte) error) error) error {
	if i >= b.end {
		return nil
	}
	s := &b.searched[i]
	if err := s.Search(read); err != nil {
		return err
	}
	for _, m := range s.Found {
		if m.Path = Display(b.files[i].path); m.Path != b.files[i].path {
			m.RawPath = []byte(b.files[i].path)
		}
	}
	if b.kept += len(s.Found); b.kept > 2*s.Most {
		b.drop(s.Most)
	}
	return nil
}

// drop forgets what is behind the first most matches, so that those of a batch
// take bounded memory. One more than the limit tells that there is a next page.
func (b *grepBatch) drop(most int) {
	b.kept = 0
	for i := range b.searched {
		if b.kept >= most {
			b.searched[i].Found = nil
			b.end = min(b.end, i)
		}
		b.kept += len(b.searched[i].Found)
	}
}
