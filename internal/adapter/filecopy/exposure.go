package filecopy

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// exposure finds the files that a change of .gitignore files leaves to the next sync that deletes.
type exposure struct {
	dest side
	// was and becomes have the rules before and after the change, by directory, where they differ from dest's.
	was, becomes map[string]string
	files        []string
}

// find returns the exposed files, except those that source has or ignores.
func (e exposure) find(ctx context.Context, source side) ([]string, error) {
	err := e.walk(ctx, step{path: ".", from: source.top, to: e.dest.top}, scopes{source.above, e.dest.above}, e.dest.above)
	return e.files, err
}

func (e *exposure) walk(ctx context.Context, dir step, in scopes, after scope) error {
	if err := e.dest.open(ctx, dir.path, dir.to); err != nil {
		return err
	}
	apply := func(s scope, changed map[string]string) scope {
		if text, ok := changed[dir.path]; ok {
			return s.within(dir.to.repository).withText(text)
		}
		return s.with(dir.to)
	}
	in, after = scopes{in.source.with(dir.from), apply(in.dest, e.was)}, apply(after, e.becomes)
	for _, name := range slices.Sorted(maps.Keys(dir.to.children)) {
		switch s := (step{path: path.Join(dir.path, name), from: dir.from.child(name), to: dir.to.children[name]}); {
		case in.sensitive(name, nil, s.to), s.to.isSpecial(), after.ignores(name, s.to.isDir()), in.source.ignores(name, s.to.isDir()):
		case s.to.isDir():
			if err := e.walk(ctx, s, in.enter(name), after.enter(name)); err != nil {
				return err
			}
		case s.from == nil && in.dest.ignores(name, false):
			e.files = append(e.files, s.path)
		}
	}
	return nil
}

// guardRules cancels the copy of each .gitignore above a file that would lose its protection. Without
// keep, it only warns.
func (p *planner) guardRules(ctx context.Context, keep bool) error {
	e := exposure{dest: p.dest, becomes: p.incomingRules()}
	for len(e.becomes) > 0 {
		files, err := e.find(ctx, p.source)
		if err != nil || len(files) == 0 {
			return err
		}
		if !keep {
			p.report.Warnings = append(p.report.Warnings, exposedText(files))
			return nil
		}
		for _, dir := range slices.Sorted(maps.Keys(e.becomes)) {
			if own := slices.DeleteFunc(slices.Clone(files), func(file string) bool { return !isBelow(file, dir) }); len(own) > 0 {
				delete(e.becomes, dir)
				p.cancel(path.Join(dir, ignoreName), fmt.Errorf("was not copied, because a sync with --delete would then delete what only the destination has and ignores: %s; "+
					"ignore that in the source too, move it away, or copy this file by itself", firstNames(own)))
			}
		}
	}
	return nil
}

// incomingRules returns the source's rules for each directory of the destination where a copy changes them.
func (p *planner) incomingRules() map[string]string {
	rules := map[string]string{}
	for _, c := range p.copies {
		if path.Base(c.path) != ignoreName {
			continue
		}
		dir := path.Dir(c.path)
		if from, to := p.source.top.at(dir), p.dest.top.at(dir); to.isDir() && from.ignoreFile != to.ignoreFile {
			rules[dir] = from.ignoreFile
		}
	}
	return rules
}

// cancel leaves an entry of the destination as it is, and reports that as a failure.
func (p *planner) cancel(at string, why error) {
	affected := func(s step) bool { return isBelow(s.path, at) }
	p.copies, p.deletions = slices.DeleteFunc(p.copies, affected), slices.DeleteFunc(p.deletions, affected)
	p.report.fail(at, why)
}

// isBelow is also true for dir itself.
func isBelow(p, dir string) bool { return dir == "." || strings.HasPrefix(p+"/", dir+"/") }

func exposedText(files []string) string {
	return "the copied .gitignore no longer ignores these files, so a sync with --delete would delete them: " + firstNames(files) + "; add their rules again, or move them away"
}

func firstNames(paths []string) string {
	const named = 10
	if len(paths) > named {
		return fmt.Sprintf("%s and %d more", strings.Join(paths[:named], ", "), len(paths)-named)
	}
	return strings.Join(paths, ", ")
}
