package imagestore

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/linux/ondemand"
)

// Guard keeps the images of accepted work, and reports when their files are lost.
type Guard struct {
	catalog *catalog
	trees   *trees
	// flats has a flatUse for each holder.
	flats sync.Map
}

// Keep prevents the eviction of an image until Release(holder), if it is stored.
func (g *Guard) Keep(agent, ref, holder string) {
	if r, err := parseRef(ref, ""); err == nil {
		g.catalog.find(agent, r, holder)
	}
}

// Locate returns the current path of an image's directory. data_dir may have moved since it was recorded.
func (g *Guard) Locate(root string) string {
	area, name := filepath.Split(filepath.Dir(root))
	return filepath.Join(g.trees.options.Dir, filepath.Base(area), name, rootDir)
}

// Lost reports whether any of these directories of held images has lost files since it was mounted at a time.
func (g *Guard) Lost(roots []string, since time.Time) bool {
	return slices.ContainsFunc(roots, func(root string) bool {
		found, ok := g.trees.intact(filepath.Dir(g.Locate(root)))
		return !ok || found.made.After(since)
	})
}

// FlatLost is Lost for the last result of Flat for a holder.
func (g *Guard) FlatLost(holder string) bool {
	use, ok := g.flats.Load(holder)
	return ok && g.Lost([]string{use.(flatUse).dir}, use.(flatUse).since)
}

// Wrong reports whether an image that was loaded on demand has since failed its verification.
func (g *Guard) Wrong(roots []string) bool {
	if len(roots) != 1 || !strings.HasSuffix(filepath.Dir(roots[0]), indexSuffix) {
		return false
	}
	outcome, _ := ondemand.ReadOutcome(roots[0])
	return outcome.Wrong
}

// FlatWrong is Wrong for the last result of Flat for a holder.
func (g *Guard) FlatWrong(holder string) bool {
	use, ok := g.flats.Load(holder)
	return ok && g.Wrong([]string{use.(flatUse).dir})
}

type flatUse struct {
	dir   string
	since time.Time
}

// DropUnsynced follows a failure of the disk, which may have lost the content of new trees.
func (g *Guard) DropUnsynced() {
	for dir, e := range g.trees.all() {
		if !e.synced && !e.retired() {
			g.trees.retire(dir, e)
		}
	}
}

// copiedWhole returns the error of a copy that began at a time, or another if its sources have lost files.
func (g *Guard) copiedWhole(sources []string, began time.Time, err error) error {
	if g.Lost(sources, began) {
		return errCleaned()
	}
	return err
}
