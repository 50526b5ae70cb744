//go:build bench

package instances

import (
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/imagefamily"
)

// taskRun has the tasks in the order in which they start. Neighbors are of different
// environments, because concurrent Podman processes would download a common layer twice.
type taskRun struct {
	tags, runners []string
	placed        []int // for each task, an index of runners
}

// allTasks measures the rows tasks and disk.
func (b imageBench) allTasks() {
	r := taskRun{runners: []string{"a", "b", "c"}, placed: make([]int, *environments**tasksEach)}
	if !wanted("tasks") {
		r.runners = r.runners[:1]
	}
	for i := range r.placed {
		r.tags = append(r.tags, imagefamily.Task(i%*environments, i / *environments))
	}
	var ours, theirs float64
	var ourDisk, theirDisk diskUse
	b.part("skerry", func(b imageBench) { ours, ourDisk = r.withSkerry(b) })
	if *withPodman && !b.t.Failed() {
		theirs, theirDisk = r.withPodman(b)
	}
	if wanted("tasks") {
		b.compare(fmt.Sprintf("%d tasks on three empty runners, %d at a time", len(r.tags), *taskCallers), "s", ours, "Podman", theirs, 0)
	}
	if wanted("disk") {
		s := b.sizes(r.tags...)
		b.t.Logf("MiB of layers: %.0f as archives, %.0f unpacked, %.0f distinct, %.0f compressed, of which %.0f are byte code with only another time",
			mebibytes(s.Archives), mebibytes(s.Unpacked), mebibytes(s.Distinct), mebibytes(s.Compressed), mebibytes(s.Restamped))
		b.compare(fmt.Sprintf("the store for %d images", len(r.tags)), "MiB", ourDisk.below(storeDir), "distinct files, each compressed,", mebibytes(s.Compressed), 1.2)
		b.compare(fmt.Sprintf("all disk for %d images, with inodes", len(r.tags)), "MiB", ourDisk.below(""), "Podman", theirDisk.below(""), 0)
	}
}

func (r taskRun) each(run func(task int) error) error {
	var callers errgroup.Group
	callers.SetLimit(*taskCallers)
	for task := range r.tags {
		callers.Go(func() error { return run(task) })
	}
	return callers.Wait()
}

// withSkerry measures the disk of the busiest runner, after it has also run the other tasks.
func (r taskRun) withSkerry(b imageBench) (seconds float64, disk diskUse) {
	b.check(b.family.Preload(r.tags...))
	c := b.newCluster(devtest.BinDir, *imageSharing, r.runners...)
	seconds = c.timed("all", func() error {
		return r.each(func(task int) error {
			runner, err := c.task("", r.tags[task])
			r.placed[task] = slices.Index(r.runners, runner)
			return err
		})
	}).seconds
	busiest := r.describe(b, "Skerry")
	if !wanted("disk") {
		return seconds, nil
	}
	b.check(r.each(func(task int) (err error) {
		if r.placed[task] != busiest {
			_, err = c.task(r.runners[busiest], r.tags[task])
		}
		return err
	}))
	c.keepOnly(busiest)
	c.settle()
	disk = c.volume.diskUse(r.runners[busiest])
	b.t.Log("the runner's MiB:", disk)
	return seconds, disk
}

// withPodman counts a layer that several stores have once, which gives the disk use of a single store.
func (r taskRun) withPodman(b imageBench) (seconds float64, disk diskUse) {
	if *podmanAffinity {
		for task := range r.placed {
			r.placed[task] = task % *environments % len(r.runners)
		}
	}
	v := b.newVolume()
	var stores []podmanStore
	for _, name := range r.runners {
		stores = append(stores, v.newPodman(name))
	}
	b.check(b.family.Preload(r.tags...))
	syscall.Sync()
	began, served := time.Now(), b.served.Load()
	b.check(r.each(func(task int) error { return stores[r.placed[task]].task(r.tags[task], "os", "--rm") }))
	seconds = time.Since(began).Seconds()
	b.t.Logf("Podman: %.0f MiB from the registry", mebibytes(b.served.Load()-served))
	r.describe(b, "Podman")
	if !wanted("disk") {
		return seconds, nil
	}
	disk = diskUse{}
	for _, name := range r.runners {
		maps.Copy(disk, v.diskUse(name+"/storage"))
	}
	return seconds, disk
}

// describe prints the placement, and returns the runner with the most tasks.
func (r taskRun) describe(b imageBench, engine string) int {
	tasks, copies := make([]int, len(r.runners)), map[[2]int]bool{}
	for task, runner := range r.placed {
		tasks[runner]++
		copies[[2]int{runner, task % *environments}] = true
	}
	b.t.Logf("%s: %v tasks in the stores, which have %d copies of the %d environments", engine, tasks, len(copies), *environments)
	return slices.Index(tasks, slices.Max(tasks))
}
