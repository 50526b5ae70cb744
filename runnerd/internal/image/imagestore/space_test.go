package imagestore

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const stepBytes = 100 << 10

func stepName(n int) string { return fmt.Sprintf("build-cache:%040d", n) }

// step adds a file to one of ann's images, as the builder does.
func (f *fixture) step(from string, n int) string {
	root, parent := f.root("ann", from)
	must(f.t, os.WriteFile(fmt.Sprint(root.Path(), "/", n), []byte(strings.Repeat(fmt.Sprint(n), stepBytes)), 0o644))
	image, err := f.Commit(f.t.Context(), "ann", parent, root, "", nil)
	must(f.t, err)
	f.Release("test")
	_, err = f.Tag(f.t.Context(), "ann", &skerryv1.TagImageRequest{Image: image.Id, Name: stepName(n), Cache: true})
	must(f.t, err)
	return image.Id
}

// steps returns the numbers of those that are stored.
func (f *fixture) steps() (numbers string) {
	for n := range 10 {
		if strings.Contains(fmt.Sprint(f.names("ann")), stepName(n)) {
			numbers += fmt.Sprint(n)
		}
	}
	return numbers
}

func (f *fixture) remove(agent string, req *skerryv1.DeleteImageRequest) int64 {
	freed, err := f.Space.Delete(f.t.Context(), agent, req)
	must(f.t, err)
	return freed
}

// withTask has the image "task" of the steps 2 and 3. Step 1 is another stage, and step 4 belongs to a running build.
func withTask(t *testing.T) *fixture {
	f := newFixture(t)
	f.evictor.started.Store(true)
	f.upload("ann", "base", small(t, "base"))
	f.step("base", 1)
	_, err := f.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: f.step(f.step("base", 2), 3), Name: "task"})
	must(t, err)
	f.step("base", 4)
	return f
}

// resume restarts the store as a runner does: the configuration stays, and "instance" holds its images again.
func (f *fixture) resume() {
	held, spare := f.holds.names("instance"), f.cfg.Spare
	f.restart()
	f.cfg.Spare = spare
	for _, id := range held {
		if f.catalog.byID(id, "") != nil { // the others are layers
			_, err := f.Hold(id, "instance")
			must(f.t, err)
		}
	}
	f.evictor.started.Store(true)
}

func never() bool { return false }

func TestWhichStepsOutlastTheirImage(t *testing.T) {
	t.Parallel()
	atQuota := func(f *fixture) { f.remove("ann", &skerryv1.DeleteImageRequest{Release: true}) }
	short := func(f *fixture) { f.Space.Free(t.Context(), never) }
	lookUp := func(f *fixture) { f.List(&skerryv1.ListStoredImagesRequest{Agent: "ann", Image: stepName(2)}) }
	rmi := func(f *fixture) { f.remove("ann", &skerryv1.DeleteImageRequest{Image: "task"}) }
	force := func(f *fixture) {
		_, err := f.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: "task", Name: "build-cache:0123456789ab", Cache: true})
		must(f.t, err)
	}
	run := func(f *fixture) { f.read("ann", stepName(3), "file") }
	start := func(f *fixture) { must(f.t, f.Check("ann", stepName(2), "image")) }
	mount := func(f *fixture) { must(f.t, f.Mounted.Check("ann", stepName(2), "image")) }
	spare := func(steps int64) func(*fixture) {
		return func(f *fixture) { f.cfg.Spare = func(context.Context) int64 { return steps * stepBytes } }
	}
	type events = []func(*fixture)
	for name, c := range map[string]struct {
		events events
		want   string
	}{
		"ample space":    {events{rmi}, "1234"},
		"small disk":     {events{spare(5), rmi}, "14"},
		"tiny disk":      {events{spare(1), rmi}, "4"},
		"short":          {events{rmi, func(f *fixture) { f.Space.Free(t.Context(), func() bool { return len(f.steps()) < 3 }) }}, "14"},
		"still short":    {events{rmi, short}, "4"},
		"quota":          {events{rmi, atQuota}, "14"},
		"still at quota": {events{rmi, atQuota, atQuota, atQuota}, "4"},
		"bob's quota":    {events{rmi, func(f *fixture) { f.remove("bob", &skerryv1.DeleteImageRequest{Release: true}) }}, "1234"},
		"not deleted":    {events{short, atQuota}, "1234"},
		"in use":         {events{func(f *fixture) { f.use("ann", "task", "instance") }, rmi, short}, "234"},
		"used until now": {events{func(f *fixture) { f.use("ann", "task", "instance") }, rmi, func(f *fixture) { f.Release("instance") }, atQuota}, "14"},
		"forced":         {events{force, rmi, short}, "34"},
		"forced and run": {events{force, rmi, run, short}, "4"},
		"reused before":  {events{lookUp, rmi, short}, "24"},
		"starting":       {events{rmi, start, short}, "24"},
		"mounting":       {events{rmi, mount, short}, "24"},
		"reused after":   {events{rmi, lookUp, short}, "24"},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restarts ", restarts), func(t *testing.T) {
				t.Parallel()
				f := withTask(t)
				for _, event := range c.events {
					if restarts {
						f.resume()
					}
					event(f)
				}
				if got := f.steps(); got != c.want || f.read("ann", "base", "file") != "base" {
					t.Errorf("the steps %s remain, want %s", got, c.want)
				}
			})
		}
	}
}

func TestADeletionReportsTheTreesOfItsSteps(t *testing.T) {
	t.Parallel()
	f := withTask(t)
	if freed := f.remove("ann", &skerryv1.DeleteImageRequest{Image: "task"}); freed/stepBytes != 2 || len(f.onDisk()) != 3 {
		t.Errorf("it freed %d bytes, and left %q", freed, f.onDisk())
	}
}

func TestOnlyItsSoleUserReleasesARegistrysImage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	refs := map[string]string{}
	for _, name := range []string{"own", "used", "pulled", "held"} {
		refs[name] = f.publish(small(t, name))
		f.read("ann", refs[name], "file")
	}
	f.read("bob", refs["used"], "file")
	_, err := f.Pull(t.Context(), "bob", refs["pulled"])
	must(t, err)
	f.restart()
	f.use("ann", refs["held"], "instance")
	for _, agent := range []string{"bob", "ann"} {
		for name, ref := range refs {
			f.remove(agent, &skerryv1.DeleteImageRequest{Image: ref, Release: true, Reclaim: true})
			found, _, _ := f.List(&skerryv1.ListStoredImagesRequest{Agent: agent, Image: ref})
			if gone := len(found) == 0; gone != (agent == "ann" && name == "own") {
				t.Errorf("%s released %q, and it is gone: %v", agent, name, gone)
			}
		}
	}
}

func TestAFullRunnerFreesSpaceBeforeItReportsThat(t *testing.T) {
	t.Parallel()
	f := withTask(t)
	must(t, f.Delete(t.Context(), "ann", "task"))
	if f.Space.Exhausted() {
		t.Fatal("it has not tried yet")
	}
	f.tasks.Go(func() { f.Space.Watch(t.Context(), func() bool { return true }) })
	waittest.Until(t, "nothing more can be freed", f.Space.Exhausted)
	if got := f.steps(); got != "4" {
		t.Errorf("the steps %s remain", got)
	}
}
