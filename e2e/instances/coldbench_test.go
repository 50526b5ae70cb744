//go:build bench

package instances

import (
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/imagefamily"
)

const (
	allColdRows  = "print,build,torch,extra,run,complete,whole,crowd"
	allColdLinks = "loopback,gigabit"
)

// The benchmark also has -users, -rounds, -profiles, -work-dir, -fs and -fs-size.
var (
	coldDir     = flag.String("cold", "", "directory of the generated images for cold starts, which every user can reach")
	coldRows    = flag.String("cold-rows", allColdRows, "cold starts to measure; extra includes torch")
	coldLinks   = flag.String("links", allColdLinks, "links to the empty runners; gigabit has a round trip of 1 ms")
	extraGiB    = flag.Int("extra-gib", imagefamily.MaxExtraGiB, "further unused data in the row extra")
	crowdSize   = flag.Int("crowd", 20, "number of runners in the row crowd")
	keepSource  = flag.String("keep", "", "absolute directory that keeps the coordinator's and the source's data between runs")
	withSIF     = flag.Bool("apptainer", true, "compare with Apptainer")
	reportDelay = flag.Duration("linger", 3*time.Second, "time that a runner gets to report the reads of an agent's first start")
	daemonLogs  = flag.Bool("logs", false, "print the debug logs of the daemons for cold starts")
)

// coldTask is a command with its output. If that is empty, the caller checks it.
type coldTask struct {
	argv   []string
	output string
}

var (
	printTask = coldTask{[]string{"python", "-c", "print(42)"}, "42"}
	torchTask = coldTask{[]string{"python", "-c", "import torch; print(int(torch.ones(6, 7).sum()))"}, "42"}
	// wholeTask leaves out /etc, in which each instance has files of its own.
	wholeTask = coldTask{argv: []string{"bash", "-o", "pipefail", "-c", "find /opt /usr /var -type f -print0 | sort -z | xargs -0 cat | cksum"}}
)

func (task coldTask) verify(printed string, err error) error {
	if err == nil && task.output != "" && printed != task.output {
		return fmt.Errorf("%q printed %q, want %q", task.argv, printed, task.output)
	}
	return err
}

// TestMeasureColdStarts times the first result on empty runners, while a storage runner has the image.
func TestMeasureColdStarts(t *testing.T) {
	if *coldDir == "" {
		t.Skip("needs -cold; run make bench-images")
	}
	checkColdFlags(t)
	devtest.RequireOffline(t)
	b := imageBench{t: t, served: new(atomic.Int64), registry: coldRegistry}
	b.addOrdinaryUser()
	b.asRoot(`umount /etc/subuid /etc/subgid; install -m 644 /dev/null "$0/none"; mount --bind "$0/none" /etc/subuid; mount --bind "$0/none" /etc/subgid`, t.TempDir())
	var err error
	b.family, err = imagefamily.Open(imagefamily.Dir(*coldDir))
	b.check(err)
	site := newColdSite(b)
	links := map[string]coldLink{"loopback": {address: sourceAddress}}
	if strings.Contains(*coldLinks, "gigabit") {
		links["gigabit"] = newGigabitLink(b)
	}
	for user := range strings.SplitSeq(*imageUsers, ",") {
		b.uid = map[string]int{"root": 0, "user": imageBenchUID}[user]
		peer := measureApptainer(b)
		for link := range strings.SplitSeq(*coldLinks, ",") {
			b.part(user+"-"+link, func(b imageBench) { coldTable{b, site, links[link], peer}.rows() })
		}
	}
}

func checkColdFlags(t *testing.T) {
	checkImageFlags(t)
	checkWords(t, "cold-rows", *coldRows, allColdRows)
	checkWords(t, "links", *coldLinks, allColdLinks)
	if *pullRounds < 1 || *crowdSize < 1 || *extraGiB < 1 || *extraGiB > imagefamily.MaxExtraGiB {
		t.Fatalf("-rounds, -crowd and -extra-gib must be at least 1, and -extra-gib at most %d", imagefamily.MaxExtraGiB)
	}
	if *keepSource != "" && !filepath.IsAbs(*keepSource) {
		t.Fatal("-keep must be an absolute path")
	}
}

func coldWanted(rows ...string) bool {
	return slices.ContainsFunc(strings.Split(*coldRows, ","), func(row string) bool { return slices.Contains(rows, row) })
}

// apptainerTimes are medians in seconds, or 0 if they were not measured.
type apptainerTimes struct{ print, torch float64 }

func measureApptainer(b imageBench) (times apptainerTimes) {
	if !*withSIF {
		return times
	}
	b.part("apptainer", func(b imageBench) {
		if coldWanted("print") {
			times.print = apptainerSeconds(b, printTask)
		}
		if coldWanted("torch", "extra", "run") {
			times.torch = apptainerSeconds(b, torchTask)
		}
	})
	return times
}

// apptainerSeconds starts with an untimed run, which fills the page cache and shows how the SIF is mounted.
func apptainerSeconds(b imageBench, task coldTask) float64 {
	home, id := b.newVolume(), fmt.Sprint(b.uid)
	enter := []string{"nsenter", "--target", holdNamespaces(b), "--mount", "--net", "--setuid", id, "--setgid", id,
		"env", "PATH=/usr/sbin:/usr/bin:" + filepath.Dir(apptainerProgram), "APPTAINER_CONFIGDIR=" + home.dir, apptainerProgram}
	args := []string{"exec", "--userns", "--writable-tmpfs", "--no-home", "--env", "PREPEND_PATH=/opt/venv/bin", imagefamily.Dir(*coldDir).SIF()}
	debug, err := rootCommand(home.dir, slices.Concat(enter, []string{"--debug"}, args, task.argv)).CombinedOutput()
	if err != nil || !mountsWithSquashfuse.Match(debug) || strings.Contains(string(debug), "temporary sandbox") {
		b.t.Fatalf("Apptainer did not run from a squashfuse mount: %v\n%s", err, debug)
	}
	var seconds []float64
	for range *pullRounds {
		began := time.Now()
		out, err := commandOutput(rootCommand(home.dir, slices.Concat(enter, args, task.argv)))
		seconds = append(seconds, time.Since(began).Seconds())
		b.check(task.verify(out, err))
	}
	b.t.Logf("%q: %.2f s", task.argv, seconds)
	return medianOrZero(seconds)
}

var mountsWithSquashfuse = regexp.MustCompile(`Executing .*squashfuse`)
