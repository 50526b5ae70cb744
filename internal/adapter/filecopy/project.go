package filecopy

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"sync"

	"skerry.internal/internal/format/makefile"
)

// maxProbes limits the files that an upload asks for above its directory.
const maxProbes = 32

// project is the destination's synced directory, or the outermost one above it that has a build file.
// Its methods take paths that are relative to the synced directory.
type project struct {
	planner *planner
	// synced is the path of the synced directory in the project.
	synced string
	// buildFilesAbove has those of the directories above the synced one.
	buildFilesAbove []string
	// The top of a larger project is local for a download, and there for an upload.
	local *Local
	there *remote
	// above is the tree of a larger project, if it could be read.
	above   side
	targets linkedRules
}

func (p *planner) openProject(ctx context.Context, local *Local, there *remote) *project {
	pr := &project{planner: p, synced: "."}
	dest := local.Path
	if p.upload {
		pr.findInWorkspace(ctx, there)
		dest = path.Join("/workspace", there.path)
	} else {
		pr.findLocally(local)
	}
	if pr.synced != "." {
		if above, err := pr.listAbove(ctx); err == nil { // a sync does not fail for what is outside its directory
			pr.above = above
		}
	}
	pr.targets.links = pr.findSymlinks(dest)
	pr.targets.rules = pr.readTargets(ctx, local, there)
	pr.targets.onlyLinked = pr.targets.findOnlyLinked()
	return pr
}

// findLocally stays below the home directory, and in the directory that a model is allowed to use.
func (pr *project) findLocally(local *Local) {
	limit, _ := os.UserHomeDir() // without one, the search ends at the root
	if local.forModel {
		limit = filepath.Dir(local.root.Name())
	}
	top := outermostBuildDir(local.Path, limit)
	if top == local.Path {
		return
	}
	above, err := OpenLocal(top, nil)
	if err != nil {
		return
	}
	if err := above.makeDir(); err != nil { // it exists, and is only opened
		above.Close()
		return
	}
	pr.local = above
	pr.synced, _ = relative(top, local.Path)
	pr.buildFilesAbove = makefile.Dir{Root: above.dir}.BuildFilesAbove(pr.synced)
}

// findInWorkspace asks for the usual names in all directories at once.
func (pr *project) findInWorkspace(ctx context.Context, there *remote) {
	var files []string
	for dir := path.Clean(there.path); dir != "."; {
		dir = path.Dir(dir)
		for _, name := range makefile.UsualNames() {
			files = append(files, path.Join(dir, name))
		}
	}
	exists := make([]bool, len(files))
	var probes sync.WaitGroup
	for i := range files[:min(len(files), maxProbes)] {
		probes.Go(func() {
			probe := *there
			probe.path = files[i]
			n, _ := probe.file(ctx) // a sync does not fail for a file outside its directory
			exists[i] = n != nil
		})
	}
	probes.Wait()
	var found []string
	for i, file := range files {
		if exists[i] {
			found = append(found, file)
		}
	}
	if len(found) == 0 {
		return
	}
	top := path.Dir(found[len(found)-1])
	above := *there
	above.path = top
	if top == "." {
		above.path = ""
	}
	pr.there = &above
	pr.synced, _ = relative(top, there.path)
	for _, file := range found {
		file, _ = relative(top, file)
		pr.buildFilesAbove = append(pr.buildFilesAbove, file)
	}
}

// listAbove reads the tree of a project that is larger than the synced directory.
func (pr *project) listAbove(ctx context.Context) (side, error) {
	if pr.local != nil {
		return scanLocal(ctx, pr.local, false)
	}
	return pr.there.list(ctx, false, false)
}

func (pr *project) close() {
	if pr.local != nil {
		pr.local.Close()
	}
}

// isSource reports whether a known rule needs an entry, and none may build it.
func (pr *project) isSource(at string) bool { return pr.targets.IsSource(path.Join(pr.synced, at)) }

// mayUse reports whether a build may look at an entry's time.
func (pr *project) mayUse(at string) bool {
	return pr.mayNeed(at) || pr.targets.Match(path.Join(pr.synced, at))
}

// mayNeed is needs with the prerequisites that only make could compute.
func (pr *project) mayNeed(at string) bool { return pr.targets.MayNeed(path.Join(pr.synced, at)) }

// mayBeInput is mayNeed without the entries that only a goal such as "all" needs.
func (pr *project) mayBeInput(at string) bool { return pr.targets.MayBeInput(path.Join(pr.synced, at)) }

// isFinal reports whether an entry is a target that no rule but a goal may need.
func (pr *project) isFinal(at string) bool { return pr.targets.IsFinal(path.Join(pr.synced, at)) }

// names reports whether a rule has an entry as its target.
func (pr *project) names(at string) bool { return pr.targets.Names(path.Join(pr.synced, at)) }

// needs reports whether a rule has an entry as a prerequisite.
func (pr *project) needs(at string) bool { return pr.targets.Needs(path.Join(pr.synced, at)) }
