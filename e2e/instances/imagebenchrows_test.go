//go:build bench

package instances

import (
	"fmt"
	"slices"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/imagefamily"
	"skerry.internal/e2e/internal/releasetest"
)

// siblingStart is the first command of an image beside a sibling.
type siblingStart struct {
	registry, peer, podman float64 // seconds
	sent                   int64   // from the peer
}

func (c *imageCluster) sibling(tag string) siblingStart {
	pulled := c.first(pullingRunner, tag, "os")
	copied := c.first(copyingRunner, tag, "os")
	return siblingStart{registry: pulled.seconds, peer: copied.seconds, sent: copied.loopback}
}

// reportSibling is about the last of the tags. The runner had the others.
func (b imageBench) reportSibling(s siblingStart, tags ...string) {
	tag, budget := tags[len(tags)-1], 0.1
	if b.uid != 0 && !b.hasReflinks() {
		budget = 0.3
	}
	b.compare("first command of "+tag+" beside a sibling, from a peer", "s", s.peer, "Podman", s.podman, budget)
	b.compare("first command of "+tag+" beside a sibling, from the registry", "s", s.registry, "Podman", s.podman, budget)
	added, whole := mebibytes(b.sizes(tags...).Compressed-b.sizes(tags[:len(tags)-1]...).Compressed), mebibytes(b.sizes(tag).Compressed)
	b.compare("all loopback traffic for "+tag+", from a peer", "MiB", mebibytes(s.sent), fmt.Sprintf("2 x %.2f new + 1%% of %.0f, both compressed, is", added, whole), 2*added+whole/100, 1)
}

// pairRun has the results of the rows unrelated and pair.
type pairRun struct {
	ours, released []float64 // seconds of each round
	sibling        siblingStart
}

// pair measures the rows unrelated, pair and import.
func (b imageBench) pair() {
	b.check(b.family.Preload(imagefamily.PairA, imagefamily.PairB))
	b.t.Logf("%s has %.0f MiB of files", imagefamily.PairA, mebibytes(b.sizes(imagefamily.PairA).Unpacked))
	var r pairRun
	for round := 1; round < *pullRounds && wanted("unrelated"); round++ {
		b.part("skerry", func(b imageBench) { r.pull(b) })
	}
	b.part("skerry", r.lastRound)
	var theirs float64
	if *withPodman && wanted("unrelated", "pair") {
		p := b.newVolume().newPodman("store")
		theirs = p.first(imagefamily.PairA, "os")
		if wanted("pair") {
			r.sibling.podman = p.first(imagefamily.PairB, "os")
		}
	}
	if wanted("unrelated") {
		b.compare("first command of an unrelated image", "s", medianOrZero(r.ours), "Podman", theirs, 0.45)
		b.compare("first command of an unrelated image", "s", medianOrZero(r.ours), archiveRelease[:7], medianOrZero(r.released), 1)
	}
	if wanted("pair") {
		b.reportSibling(r.sibling, imagefamily.PairA, imagefamily.PairB)
	}
}

func medianOrZero(all []float64) float64 {
	if len(all) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(all))[len(all)/2]
}

// pull starts the first image in new clusters. It returns the current programs' cluster,
// and calls that import pandas there and in the release's.
func (r *pairRun) pull(b imageBench) (c *imageCluster, imports []func()) {
	start := func(c *imageCluster, runner string) float64 {
		cold := c.first(runner, imagefamily.PairA, "os")
		imports = slices.Insert(imports, 0, c.importPandas(cold.instance))
		return cold.seconds
	}
	if *withRelease && wanted("unrelated", "import") {
		old := b.newCluster(releasetest.Binaries(b.t, "../..", archiveRelease), "", "released")
		r.released = append(r.released, start(old, "released"))
	}
	c = b.newCluster(devtest.BinDir, *imageSharing, pullingRunner, copyingRunner)
	r.ours = append(r.ours, start(c, pullingRunner))
	return c, imports
}

func (r *pairRun) lastRound(b imageBench) {
	c, imports := r.pull(b)
	if wanted("pair") {
		c.first(copyingRunner, imagefamily.PairA, "os")
		r.sibling = c.sibling(imagefamily.PairB)
	}
	if wanted("import") {
		c.settle()
		ms := append(medians(11, imports...), 0)
		b.compare("importing pandas in a warm instance", "ms", ms[0], archiveRelease[:7], ms[1], 1.1)
	}
}

// siblings measures the second task of SymPy, and that of Django, which has the most files.
func (b imageBench) siblings() {
	starts := make([]siblingStart, min(2, *environments))
	b.part("skerry", func(b imageBench) {
		c := b.newCluster(devtest.BinDir, *imageSharing, pullingRunner, copyingRunner)
		for i := range starts {
			b.check(b.family.Preload(imagefamily.Task(i, 0), imagefamily.Task(i, 1)))
			c.first(pullingRunner, imagefamily.Task(i, 0), "os")
			c.checkByteCode(c.first(copyingRunner, imagefamily.Task(i, 0), "os").instance)
			starts[i] = c.sibling(imagefamily.Task(i, 1))
		}
	})
	if *withPodman {
		p := b.newVolume().newPodman("store")
		for i := range starts {
			p.first(imagefamily.Task(i, 0), "os")
			starts[i].podman = p.first(imagefamily.Task(i, 1), "os")
		}
	}
	for i, s := range starts {
		b.reportSibling(s, imagefamily.Task(i, 0), imagefamily.Task(i, 1))
	}
}

func (b imageBench) large() {
	const tag = imagefamily.Large
	b.check(b.family.Preload(tag))
	var pulled, copied, theirs float64
	b.part("skerry", func(b imageBench) {
		c := b.newCluster(devtest.BinDir, *imageSharing, pullingRunner, copyingRunner)
		pulled = c.first(pullingRunner, tag, "pandas").seconds
		copied = c.first(copyingRunner, tag, "pandas").seconds
	})
	if *withPodman {
		b.check(b.family.Preload(tag))
		theirs = b.newVolume().newPodman("store").first(tag, "pandas")
	}
	what := fmt.Sprintf("first command of %.0f MiB on an empty runner", mebibytes(b.sizes(tag).Unpacked))
	b.compare(what+", from a peer", "s", copied, "Podman", theirs, 0.3)
	b.compare(what+", from the registry", "s", pulled, "Podman", theirs, 0)
}
