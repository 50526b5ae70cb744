// Package instancegrep searches an instance's files for the lines that match a pattern.
package instancegrep

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/bmatcuk/doublestar/v4"

	"skerry.internal/internal/filetools/linesearch"
	"skerry.internal/internal/filetools/pathglob"
	"skerry.internal/internal/filetools/textform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// pageTime is after how long a page begins no further file or directory.
const pageTime = 10 * time.Second

// Page is one page of a search.
type Page struct {
	// Path is the directory or file to search.
	Path string
	// Result is complete when a search has returned.
	Result *skerryv1.GrepInstanceFilesResponse

	pattern  *linesearch.Pattern
	glob     *pathglob.Glob
	encoding textform.Encoding
	limit    int
	from     position
	until    time.Time
}

// position is where a page begins: at a name below Path, after a line of that file.
type position struct {
	name string
	line uint64
}

func (p position) token() string {
	return fmt.Sprint(p.line, ":", (&url.URL{Path: p.name}).EscapedPath())
}

func parsePosition(token string) (p position, err error) {
	line, name, found := strings.Cut(cmp.Or(token, "0:"), ":")
	if p.line, err = strconv.ParseUint(line, 10, 64); err == nil {
		p.name, err = url.PathUnescape(name)
	}
	if err != nil || !found {
		return p, problem.Invalid("pageToken", "pass it unchanged, or start again without it", "is not valid")
	}
	return p, nil
}

// Split moves the fixed beginning of an absolute pattern into the directory, and parses the rest.
func Split(dir, field, pattern string) (string, *pathglob.Glob, error) {
	if path.IsAbs(pattern) {
		dir, pattern = doublestar.SplitPattern(pattern)
		pattern = "./" + pattern
	}
	glob, err := pathglob.Parse(field, cmp.Or(pattern, "*"))
	return cmp.Or(dir, "."), glob, err
}

// New checks a request.
func New(req *skerryv1.GrepInstanceFilesRequest) (*Page, error) {
	p := &Page{Result: &skerryv1.GrepInstanceFilesResponse{}, limit: int(cmp.Or(req.GetLimit(), 100)), until: time.Now().Add(pageTime)}
	if p.limit > 1000 {
		return nil, problem.Limit("limit", "1000", "ask for fewer lines, and for the next page")
	}
	var errs [4]error
	p.Path, p.glob, errs[0] = Split(req.GetPath(), "glob", req.GetGlob())
	p.pattern, errs[1] = linesearch.ParsePattern(req.GetPattern(), req.GetRegex(), req.GetCaseSensitive())
	p.encoding, errs[2] = textform.Lookup(req.GetEncoding())
	p.from, errs[3] = parsePosition(req.GetPageToken())
	return p, cmp.Or(errs[:]...)
}

// Resolve replaces Path by its absolute form.
func (p *Page) Resolve(absolute string) error {
	if p.Path = absolute; absolute == "/" {
		return problem.Invalid("path", "name a directory, such as /etc or that of your project", "the whole file system cannot be searched")
	}
	return nil
}

func (p *Page) full() bool { return p.Result.NextPageToken != "" }

// done reports whether earlier pages have covered a name and all below it.
func (p *Page) done(name string) bool {
	order := func(name string) string { return strings.ReplaceAll(name, "/", "\x00") }
	return order(name) < order(p.from.name) && !strings.HasPrefix(p.from.name, name+"/")
}

// pauseAt ends the page before a name if its time is over, and reports whether the page has ended.
func (p *Page) pauseAt(name string) bool {
	if !p.full() && time.Now().After(p.until) && !strings.HasPrefix(p.from.name+"/", name+"/") {
		p.Result.NextPageToken = position{name: name}.token()
	}
	return p.full()
}

// file searches the content that read passes to add. name is "" for Path itself.
func (p *Page) file(ctx context.Context, name string, read func(add func([]byte) error) error) error {
	out := p.Result
	s := linesearch.File{Context: ctx, Pattern: p.pattern, Most: p.limit - len(out.Matches) + 1, Growing: true, Decoder: textform.Decoder{Named: p.encoding}}
	if name == p.from.name {
		s.After = p.from.line
	}
	if err := cmp.Or(s.Search(read), ctx.Err()); err != nil {
		return err
	}
	if s.Binary {
		out.BinaryFiles++
		return nil
	}
	out.SearchedFiles++
	for _, match := range s.Found {
		if len(out.Matches) == p.limit {
			out.NextPageToken = position{name, match.Line - 1}.token()
			break
		}
		match.Path = strings.ToValidUTF8(path.Join(p.Path, name), "\uFFFD")
		out.Matches = append(out.Matches, match)
	}
	return nil
}
