package workspace

import (
	"context"
	"path"
	"strings"

	"skerry.internal/cas"
)

const keepNames = "copy the directory that contains it, so that it keeps its name"

// checkCopy lets a sensitive file through if it keeps the names that make it so, as
// repo/.git/config does in copy/.git/config. Renaming could make a credential readable,
// or turn any file into a git hook. Without a source, it is CheckWrite.
func (f Floor) checkCopy(source, target string) error {
	if source == "" {
		return f.CheckWrite("path", target)
	}
	if err := f.checkExposure(source, target); err != nil {
		return err
	}
	err := f.CheckWrite("path", target)
	if err == nil {
		return nil
	}
	if into, kept := commonEnd(source, target); f.CheckWrite("", kept) != nil && f.CheckWrite("", into) == nil {
		return nil
	}
	return err
}

// checkExposure refuses a copy of a credential that read calls might return.
func (f Floor) checkExposure(source, target string) error {
	if f.CheckRead("", source) == nil {
		return nil
	}
	if _, kept := commonEnd(source, target); f.CheckRead("", kept) == nil {
		return sensitive("path", "may hold credentials, and cannot be renamed", keepNames)
	}
	return nil
}

// commonEnd splits target before the names in which source ends too. The names of two
// bare repositories, such as a.git and b.git, count as equal.
func commonEnd(source, target string) (before, end string) {
	bare := func(name string) bool { return len(name) > len(".git") && strings.HasSuffix(name, ".git") }
	from, to := strings.Split(source, "/"), strings.Split(target, "/")
	i, j := len(from), len(to)
	for i > 0 && j > 0 && (from[i-1] == to[j-1] || bare(from[i-1]) && bare(to[j-1])) {
		i, j = i-1, j-1
	}
	return path.Join(to[:j]...), path.Join(to[j:]...)
}

// LookupCopy is Lookup for the source of a copy to target. It finds a sensitive path
// if the copy stays sensitive. A final symlink is not followed.
func (v *View) LookupCopy(ctx context.Context, source, target string) (cas.Entry, string, error) {
	floor := v.floor()
	if err := floor.checkExposure(source, target); err != nil {
		return cas.Entry{}, "", err
	}
	x, resolved, err := v.WithSensitive().Lookup(ctx, source, false)
	if err != nil || path.Clean(resolved) == path.Clean(source) {
		return x, resolved, err
	}
	// The receiver checks the files below source by their spelling, which a symlink falsifies.
	for _, p := range []string{source, resolved} {
		for _, below := range []string{"", "config", "git/config"} {
			if floor.CheckWrite("", path.Join(p, below)) != nil {
				return cas.Entry{}, "", sensitive("path", "reaches a sensitive path through a symlink or an escape", "name the path itself")
			}
		}
	}
	return x, resolved, nil
}
