package filecopy

import (
	"context"
	"os"
	"path"

	"skerry.internal/internal/format/makefile"
)

// project is the synced directory, or the directory above it in which a build may run.
// Its methods take paths that are relative to the synced directory.
type project struct {
	planner *planner
	// synced is the path of the synced directory in the project.
	synced string
	// local, there and dest are the project's top. dest is the destination's tree.
	local   *Local
	there   *remote
	dest    side
	targets *makefile.Targets
}

func (p *planner) openProject(ctx context.Context, local *Local, there *remote) (_ *project, err error) {
	top, synced := p.projectTop(local, there)
	pr := &project{planner: p, synced: synced, local: local, there: there, dest: p.dest}
	if synced != "." {
		if err := pr.openAbove(ctx, top); err != nil {
			return nil, err
		}
	}
	pr.targets = pr.readTargets(ctx, local, there)
	return pr, nil
}

// projectTop returns the outermost pair above the synced one that has been synced too, or that has a local build file.
// It stays below the home directory, and in the directory that a model is allowed to use.
func (p *planner) projectTop(local *Local, there *remote) (top pair, synced string) {
	top, synced = pair{local.Path, path.Clean(there.path)}, "."
	home, _ := os.UserHomeDir() // without one, the search ends where the names differ
	below, key, inRoot := ".", p.record.prefix, local.name
	for above, name, ok := top.parent(); ok && above.local != home; above, name, ok = above.parent() {
		if local.forModel && inRoot == "." {
			break
		}
		below = path.Join(name, below)
		key = path.Dir(key)
		inRoot = path.Dir(inRoot)
		if p.record.stored[key].Kind == "dir" || hasBuildFile(above.local) {
			top, synced = above, below
		}
	}
	return top, synced
}

func hasBuildFile(dir string) bool {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer func() { _ = root.Close() }()
	return makefile.Dir{Root: root}.HasBuildFile()
}

// openAbove reads the destination's tree of a project that is larger than the synced directory.
func (pr *project) openAbove(ctx context.Context, top pair) (err error) {
	above := *pr.there
	above.path = top.remote
	if top.remote == "." {
		above.path = ""
	}
	pr.there = &above
	if pr.local, err = OpenLocal(top.local, nil); err != nil {
		return err
	}
	if !pr.planner.upload {
		pr.dest, err = scanLocal(ctx, pr.local, false)
	} else if err = pr.local.makeDir(); err == nil { // it exists, and is only opened
		pr.dest, err = above.list(ctx, false, false)
	}
	if err != nil {
		pr.close()
	}
	return err
}

func (pr *project) close() {
	if pr.synced != "." {
		pr.local.Close()
	}
}

// isSource reports whether a rule may need an entry, and none may build it.
func (pr *project) isSource(at string) bool {
	return pr.mayNeed(at) && !pr.targets.Match(path.Join(pr.synced, at))
}

// mayUse reports whether a build may look at an entry's time.
func (pr *project) mayUse(at string) bool {
	return pr.mayNeed(at) || pr.targets.Match(path.Join(pr.synced, at))
}

// mayNeed is needs with the prerequisites that only make could compute.
func (pr *project) mayNeed(at string) bool { return pr.targets.MayNeed(path.Join(pr.synced, at)) }

// names reports whether a rule has an entry as its target.
func (pr *project) names(at string) bool { return pr.targets.Names(path.Join(pr.synced, at)) }

// needs reports whether a rule has an entry as a prerequisite.
func (pr *project) needs(at string) bool { return pr.targets.Needs(path.Join(pr.synced, at)) }
