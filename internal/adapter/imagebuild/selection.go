package imagebuild

import (
	"archive/tar"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
)

// Selection has the flags of COPY that choose among the entries of directories.
type Selection struct {
	// Exclude has patterns as in .dockerignore, relative to each directory.
	Exclude []string
	// Parents keeps the path of a source, or its part after "/./".
	Parents bool
}

// Sources applies the selection to the sources that find returns for the patterns.
func (s Selection) Sources(patterns []string, find func(patterns []string) ([]Source, error)) (all []Source, _ error) {
	for _, pattern := range patterns {
		top, below := s.split(pattern)
		f, err := newFilter(below, s.Exclude)
		if err != nil {
			return nil, err
		}
		if s.Parents && !IsPattern(pattern) { // it must exist
			if _, err := find([]string{pattern}); err != nil {
				return nil, err
			}
		}
		sources, err := find([]string{top})
		if err != nil {
			return nil, err
		}
		for _, source := range sources {
			if walk := source.Walk; source.Name == "" && !source.Archive {
				source.Walk = func(visit Visitor) error { return walk(f.visitor(visit)) }
			}
			all = append(all, source)
		}
	}
	return all, nil
}

// split returns the source to walk, and the pattern of the entries to take from it, if any.
func (s Selection) split(pattern string) (top, below string) {
	if !s.Parents {
		return pattern, ""
	}
	top, below, ok := strings.Cut(pattern, "/./")
	if !ok {
		top, below = "/", pattern
	}
	return top, path.Clean("/" + below)[1:]
}

type filter struct {
	include, exclude *patternmatcher.PatternMatcher
}

func newFilter(include string, exclude []string) (f filter, err error) {
	if f.include, err = patternmatcher.New([]string{include}); err != nil {
		return f, fmt.Errorf("%s: %w", include, err)
	}
	if f.exclude, err = patternmatcher.New(exclude); err != nil {
		return f, fmt.Errorf("--exclude: %w", err)
	}
	return f, nil
}

func (f filter) keeps(name string) (bool, error) {
	excluded, err := f.exclude.MatchesOrParentMatches(name)
	if err != nil || excluded || len(f.include.Patterns()) == 0 {
		return !excluded, err
	}
	return f.include.MatchesOrParentMatches(name)
}

// visitor passes on the entries that match, each after the directories above it.
func (f filter) visitor(visit Visitor) Visitor {
	var parents []*tar.Header // not yet passed on
	return func(h *tar.Header, content io.Reader) error {
		parents = slices.DeleteFunc(parents, func(p *tar.Header) bool { return !strings.HasPrefix(h.Name, path.Clean(p.Name)+"/") })
		if kept, err := f.keeps(path.Clean(h.Name)); err != nil || !kept {
			parents = append(parents, h)
			return err
		}
		for _, p := range parents {
			p.PAXRecords = map[string]string{paxComment: onlyParent}
			if err := visit(p, strings.NewReader("")); err != nil {
				return err
			}
		}
		parents = nil
		return visit(h, content)
	}
}
