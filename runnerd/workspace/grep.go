package workspace

import (
	"context"
	"sync"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/filetools/linesearch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// One piece of work has at most so many files, and ends with the file that
	// takes it over so many bytes.
	grepBatchFiles = 128
	grepBatchBytes = 2 << 20
)

// Grep asks for the lines of text files that match.
type Grep struct {
	Path    string
	Glob    *Glob // nil: all files
	Pattern *Pattern
	Limit   int
	// After is the last match of the page before.
	After GrepPlace
	// Within is how long the search goes on with more files; 0: no bound.
	Within time.Duration
	// SkipIgnored omits what .gitignore files exclude.
	SkipIgnored bool
	// Encoding of the files that are not UTF-8; empty: detect it.
	Encoding string
}

// GrepPlace is a line of a file by its raw path; line 0 is before the first.
type GrepPlace struct {
	Path string
	Line uint64
}

// wholeFile is a GrepPlace's line behind the last.
const wholeFile = 1<<64 - 1

// GrepPage is what a search found; Next is set when it did not come to its end.
type GrepPage struct {
	Matches          []*skerryv1.GrepMatch
	Next             *GrepPlace
	Searched, Binary uint64
}

// Grep searches the view's files side by side, with all searches of the
// runner together on as many processors as there are, and gives what it finds
// in order of path and line, with ignored files last.
func (v *View) Grep(ctx context.Context, req Grep) (*GrepPage, error) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g := &grep{view: v, req: req, running: &running, batches: make(chan *grepBatch, 4*cap(v.reader.searching))}
	var walkErr error
	running.Go(func() {
		defer close(g.batches)
		walkErr = g.walk(ctx)
	})
	page, err := g.collect()
	if err != nil || page.Next != nil {
		return page, err
	}
	return page, walkErr // the walk has ended: g.batches is closed
}

// grep is one search under way.
type grep struct {
	view    *View
	req     Grep
	running *sync.WaitGroup
	// batches are in order; each is searched by a goroutine of its own.
	batches chan *grepBatch
	next    *grepBatch
}

func (g *grep) walk(ctx context.Context) error {
	walk := treeWalk{view: g.view, glob: g.req.Glob, from: g.req.After.Path, skipIgnored: g.req.SkipIgnored, visit: func(p string, e cas.Entry) error {
		if e.Type != cas.TypeFile || (p == g.req.After.Path && g.req.After.Line == wholeFile) {
			return nil
		}
		if g.next == nil {
			g.next = &grepBatch{done: make(chan struct{})}
		}
		g.next.files = append(g.next.files, located{p, e})
		if g.next.bytes += e.Size; len(g.next.files) < grepBatchFiles && g.next.bytes < grepBatchBytes {
			return nil
		}
		return g.start(ctx)
	}}
	if err := walk.files(ctx, g.req.Path); err != nil || g.next == nil {
		return err
	}
	return g.start(ctx)
}

// start searches the next batch as soon as there is room.
func (g *grep) start(ctx context.Context) error {
	b, room := g.next, g.view.reader.searching
	g.next = nil
	select {
	case room <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	g.running.Go(func() {
		defer func() { <-room }()
		defer close(b.done)
		b.err = b.search(ctx, &g.req, g.view.source())
	})
	select {
	case g.batches <- b:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// collect takes the batches in their order until there is enough.
func (g *grep) collect() (*GrepPage, error) {
	page, began := &GrepPage{}, time.Now()
	for b := range g.batches {
		<-b.done
		if b.err != nil {
			return nil, b.err
		}
		for i := range b.searched {
			if page.Next != nil {
				return page, nil
			}
			page.add(b.files[i].path, &b.searched[i], g.req.Limit)
		}
		if page.Next == nil && g.req.Within > 0 && time.Since(began) > g.req.Within {
			page.Next = &GrepPlace{Path: b.files[len(b.files)-1].path, Line: wholeFile}
		}
		if page.Next != nil {
			return page, nil
		}
	}
	return page, nil
}

func (p *GrepPage) add(path string, s *linesearch.File, limit int) {
	if s.Binary {
		p.Binary++
		return
	}
	p.Searched++
	room := limit - len(p.Matches)
	if len(s.Found) <= room {
		p.Matches = append(p.Matches, s.Found...)
		return
	}
	p.Matches = append(p.Matches, s.Found[:room]...)
	p.Next = &GrepPlace{Path: path}
	if room > 0 {
		p.Next.Line = s.Found[room-1].Line
	}
}
