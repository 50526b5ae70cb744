//go:build bench

package instances

import (
	"flag"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/imagefamily"
)

const (
	allImageRows  = "unrelated,pair,import,sibling,tasks,disk,large"
	allImageUsers = "root,user"
	// archiveRelease is the last release that stored layers as archives.
	archiveRelease = "5a26d2fd86d118832297b12cdd39b031cf4f4767"
)

var (
	familyDir      = flag.String("family", "", "directory of the generated images")
	imageRows      = flag.String("rows", allImageRows, "rows to measure")
	imageUsers     = flag.String("users", allImageUsers, "who runs the daemons and the peer; the user has a range of ids, but one id with -cold")
	environments   = flag.Int("environments", imagefamily.Environments, "number of environments")
	tasksEach      = flag.Int("tasks", imagefamily.TasksEach, "number of tasks in each environment")
	taskCallers    = flag.Int("callers", 6, "number of concurrent tasks")
	pullRounds     = flag.Int("rounds", 3, "rounds of the row unrelated and of the rows of -cold, of which the median counts")
	imageSharing   = flag.String("sharing", "", "the runners' images.sharing")
	imageWorkDir   = flag.String("work-dir", "/var/tmp", "directory for the stores, which every user can reach")
	imageFS        = flag.String("fs", "ext4", "new file system for each store, on a loop device: ext4 or xfs; or none, for that of -work-dir")
	imageFSSize    = flag.String("fs-size", "16G", "size of that file system")
	withPodman     = flag.Bool("podman", true, "compare with Podman")
	withRelease    = flag.Bool("release", true, "compare with the release "+archiveRelease[:7])
	podmanAffinity = flag.Bool("podman-affinity", true, "give Podman each environment in one store, instead of repeating Skerry's placement")
	imageProfiles  = flag.String("profiles", "", "absolute directory for a perf profile of the runners in each timed step")
)

// imageBench compares cold starts and disk use with Podman's. Both are called through
// their CLIs, one after the other, and pull from one registry on loopback.
type imageBench struct {
	t        *testing.T
	uid      int
	family   *imagefamily.Family
	registry string
	served   *atomic.Int64 // bytes
}

func TestMeasureImages(t *testing.T) {
	if *familyDir == "" {
		t.Skip("needs -family; run make bench-images")
	}
	checkImageFlags(t)
	devtest.RequireOffline(t)
	b := imageBench{t: t, served: new(atomic.Int64)}
	b.addOrdinaryUser()
	var err error
	b.family, err = imagefamily.Open(imagefamily.Dir(*familyDir))
	b.check(err)
	registry := httptest.NewServer(b.family.Registry(b.served))
	defer registry.Close()
	b.registry = registry.Listener.Addr().String()
	for user := range strings.SplitSeq(*imageUsers, ",") {
		b.uid = map[string]int{"root": 0, "user": imageBenchUID}[user]
		if wanted("unrelated", "pair", "import") {
			b.part(user+"/pair", imageBench.pair)
		}
		if wanted("sibling") {
			b.part(user+"/sibling", imageBench.siblings)
		}
		if wanted("tasks", "disk") {
			b.part(user+"/tasks", imageBench.allTasks)
		}
		if wanted("large") {
			b.part(user+"/large", imageBench.large)
		}
	}
}

func checkImageFlags(t *testing.T) {
	checkWords(t, "rows", *imageRows, allImageRows)
	checkWords(t, "users", *imageUsers, allImageUsers)
	checkWords(t, "fs", *imageFS, "ext4,xfs,none")
	if *environments < 1 || *tasksEach < 2 || *taskCallers < 1 {
		t.Fatal("-environments and -callers must be at least 1, and -tasks at least 2")
	}
}

func checkWords(t *testing.T, name, given, known string) {
	for word := range strings.SplitSeq(given, ",") {
		if !slices.Contains(strings.Split(known, ","), word) {
			t.Fatalf("-%s: %q is not one of %s", name, word, known)
		}
	}
}

func wanted(rows ...string) bool {
	return slices.ContainsFunc(strings.Split(*imageRows, ","), func(row string) bool { return slices.Contains(rows, row) })
}

// part runs a subtest, whose stores are removed when it ends.
func (b imageBench) part(name string, measure func(imageBench)) {
	b.t.Run(name, func(t *testing.T) {
		b.t = t
		measure(b)
	})
}

func (b imageBench) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b imageBench) reference(tag string) string { return b.registry + "/family:" + tag }

func (b imageBench) sizes(tags ...string) imagefamily.Sizes {
	sizes, err := b.family.Sizes(tags...)
	b.check(err)
	return sizes
}

func mebibytes(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// compare prints a row. If theirs is 0, the peer was left out. If budget is 0, the row has none.
func (b imageBench) compare(what, unit string, ours float64, peer string, theirs, budget float64) {
	if b.t.Failed() {
		return
	}
	line := fmt.Sprintf("%s: %s: %.2f %s", strings.Split(b.t.Name(), "/")[1], what, ours, unit)
	if theirs > 0 {
		line += fmt.Sprintf("; %s %.2f %s; %.3f x", peer, theirs, unit, ours/theirs)
	}
	switch {
	case theirs == 0 || budget == 0:
		line += " (no budget)"
	case ours/theirs > budget:
		line += fmt.Sprintf(" (budget %g, MISSED)", budget)
	default:
		line += fmt.Sprintf(" (budget %g)", budget)
	}
	fmt.Println(line)
}

// taskCommand prints the image's tag, after importing a module.
func taskCommand(module string) string {
	return fmt.Sprintf(`python -c 'import %s; print(open("%s").read())'`, module, imagefamily.TagFile)
}

func wantTag(tag, printed string, err error) error {
	if err == nil && printed != tag {
		return fmt.Errorf("the image %s printed %q", tag, printed)
	}
	return err
}
