package imagestore

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestSnapshotStoresOnlyTheChanges(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	base := f.upload("ann", "base", imagetest.Busybox(t))
	root, id := f.root("ann", "base")
	must(t, os.WriteFile(root.Path()+"/new", []byte("new"), 0o644))
	must(t, os.Remove(root.Path()+"/etc/os-release"))
	must(t, f.Delete(t.Context(), "ann", "base"))
	snapshot, err := f.Commit(t.Context(), "ann", id, root, "snap", nil)
	must(t, err)
	if snapshot.Parent != base.Id || snapshot.OwnBytes > 10<<10 || snapshot.SizeBytes != base.SizeBytes+snapshot.OwnBytes || !slices.Equal(snapshot.Config.Env, base.Config.Env) {
		t.Errorf("the snapshot is %v", snapshot)
	}
	f.Release("test")
	must(t, f.evict(t.Context(), time.Now()))
	must(t, os.RemoveAll(f.probe.Dir))
	f.restart()
	if f.read("ann", "snap", "new") != "new" || f.read("ann", "snap", "etc/os-release") != "" || f.read("ann", "snap", "etc/passwd") == "" {
		t.Error("the snapshot has the wrong files")
	}
	if got := f.StoredBytes()["ann"]; got < snapshot.SizeBytes || got > snapshot.SizeBytes+10<<10 {
		t.Errorf("ann stores %d bytes, for an image of %d", got, snapshot.SizeBytes)
	}
}

//skerry:test slow norace
func TestLongChainOfSnapshotsIsSquashed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	id := f.upload("ann", "", small(t, "base")).Id
	for i := range maxSnapshotLayers + 2 {
		root, _ := f.root("ann", id)
		must(t, os.WriteFile(fmt.Sprint(root.Path(), "/", i), []byte("x"), 0o644))
		if i == 3 {
			must(t, os.Remove(root.Path()+"/file"))
			must(t, os.Remove(root.Path()+"/1"))
		}
		image, err := f.Commit(t.Context(), "ann", id, root, "", nil)
		must(t, err)
		id = image.Id
	}
	root, _ := f.root("ann", id)
	if files, _ := os.ReadDir(root.Path()); len(root.Lower) != 3 || len(files) != maxSnapshotLayers+1 {
		t.Errorf("%d layers have the files %v", len(root.Lower), files)
	}
}

func TestSnapshotWithoutAnImage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	h, err := f.Host(t.Context())
	must(t, err)
	root := layer.Root{Host: h, Dir: t.TempDir()}
	if _, err := root.Create(t.Context()); err != nil {
		t.Fatal(err)
	}
	must(t, os.WriteFile(root.Path()+"/note", []byte("mine"), 0o600))
	image, err := f.Commit(t.Context(), "ann", "", root, "home", nil)
	must(t, err)
	fork, id := f.root("ann", "home")
	second, err := f.Commit(t.Context(), "ann", id, fork, "", nil)
	must(t, err)
	if note, _ := os.ReadFile(fork.Path() + "/note"); string(note) != "mine" || !image.HostSystem || !second.HostSystem {
		t.Errorf("the fork has %q; the images are %v and %v", note, image, second)
	}
	_, err = f.Flat(t.Context(), "ann", "home", "command", nil, nil)
	f.wantProblem(err, problem.InvalidArgument, "only the HOME")
}

func TestAnotherAgentsImageIsInvisible(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	secret := f.upload("ann", "secret", small(t, "ann's"))
	for ref, reason := range map[string]string{"secret": problem.Unsupported, secret.Id: problem.NotFound} {
		_, err := f.Use(t.Context(), "bob", ref, "bob's")
		f.wantProblem(err, reason, "image")
		f.wantProblem(f.Check("bob", ref, "spec.image"), reason, "spec.image")
		f.wantProblem(f.Delete(t.Context(), "bob", ref), problem.NotFound, "no image")
		_, err = f.Tag(t.Context(), "bob", &skerryv1.TagImageRequest{Image: ref, Name: "stolen"})
		f.wantProblem(err, problem.NotFound, "no image")
	}
	manifest, blobs := small(t, "ann's").Blobs(t)
	delete(blobs, f.catalog.byID(secret.Id, "").layers[0])
	_, err := f.Upload(t.Context(), "bob", "stolen", bytes.NewReader(imagetest.Layout(t, blobs, manifest)))
	f.wantProblem(err, problem.InvalidArgument, "is missing")
	if got := f.names("bob"); len(got) > 0 {
		t.Errorf("bob sees %q", got)
	}
	f.upload("bob", "secret", small(t, "bob's"))
	f.upload("bob", "same", small(t, "ann's"))
	must(t, f.EraseAgent(t.Context(), "bob"))
	if f.restart(); f.read("ann", "secret", "file") != "ann's" || len(f.names("bob")) > 0 || len(f.onDisk()) != 2 {
		t.Errorf("after erasing bob, he has %q, and the trees are %q", f.names("bob"), f.onDisk())
	}
}

func TestRegistryLayersAreNotChargedToAgents(t *testing.T) {
	t.Parallel()
	f, image := newFixture(t), small(t, strings.Repeat("x", 100<<10))
	f.upload("ann", "one", image)
	f.upload("ann", "two", image.With(t))
	f.upload("bob", "one", image)
	hundreds := func() string { return fmt.Sprint(f.StoredBytes()["ann"]/100e3, f.StoredBytes()["bob"]/100e3) }
	top, blobs := image.Blobs(t)
	before := hundreds()
	_, err := f.Pull(t.Context(), "ann", f.serve(fakeRegistry(top, blobs, nil))+"/app")
	must(t, err)
	shared := hundreds()
	f.low = true
	must(t, f.evict(t.Context(), time.Now().Add(time.Hour)))
	must(t, f.EraseAgent(t.Context(), "bob"))
	if before != "1 1" || shared != "0 0" || hundreds() != "1 0" || len(f.StoredBytes()) != 1 {
		t.Errorf("the sums were %s and %s, and are %v", before, shared, f.StoredBytes())
	}
}

func TestAPeerCannotForgeALayer(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.cfg.StoreOnly = true
	stored := func(letter string) *image {
		return f.catalog.byID(f.upload("ann", letter, small(t, strings.Repeat(letter, 2*cas.ChunkedFrom))).Id, "")
	}
	honest, other := stored("a"), stored("b")
	_, err := f.Adopt(t.Context(), "bob", honest.id, honest.tree)
	f.wantProblem(err, problem.InvalidArgument, "another image")
	forged := honest.blobs[honest.layers[0]]
	forged.entry = other.blobs[other.layers[0]].entry
	if _, err = f.newJob("bob", "bob").unpackStored(t.Context(), forged); err == nil || len(f.onDisk()) > 0 {
		t.Errorf("got %v, and the trees %q", err, f.onDisk())
	}
}

func TestNamesMoveAndSurviveARestart(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	first := f.upload("ann", "app", small(t, "1"))
	f.upload("ann", "app:latest", small(t, "2"))
	_, err := f.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: "app", Name: "app:v2"})
	must(t, err)
	change := &skerryv1.TagImageRequest{Image: first.Id, Name: "configured", Config: &skerryv1.ImageConfig{User: "app"}}
	configured, err := f.Tag(t.Context(), "ann", change)
	must(t, err)
	if again, err := f.Tag(t.Context(), "ann", change); err != nil || again.Id != configured.Id || again.Id == first.Id || again.Config.User != "app" {
		t.Errorf("the same change gave %v and then %v, %v", configured, again, err)
	}
	f.restart()
	if got, want := f.names("ann"), []string{"configured", "app:latest+app:v2", ""}; !slices.Equal(got, want) || f.read("ann", "app", "file") != "2" {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, req := range []*skerryv1.ListStoredImagesRequest{{Agent: "ann", NamePrefix: "conf"}, {Agent: "ann", IdPrefix: configured.Id[:19]}} {
		if found, _, err := f.List(req); err != nil || len(found) != 1 || found[0].Image.Id != configured.Id {
			t.Errorf("%v found %v, %v", req, found, err)
		}
	}
	must(t, f.Delete(t.Context(), "ann", "app"))
	must(t, f.Delete(t.Context(), "ann", configured.Id))
	f.restart()
	if got, want := f.names("ann"), []string{"app:v2", ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestANameThatIsGivenNowWinsOverOneFromAFastClock(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	copied := f.catalog.owned("ann", ref{id: f.upload("ann", "app", small(t, "1")).Id}).edited()
	for text, n := range copied.Names {
		n.Given = n.Given.Add(time.Hour)
		copied.Names[text] = n
	}
	_, err := f.catalog.add(t.Context(), copied)
	must(t, err)
	f.upload("ann", "app", small(t, "2"))
	if got := f.read("ann", "app", "file"); got != "2" {
		t.Errorf("the name means image %s", got)
	}
}

func TestI11AnImageOutlivesTheLossOfItsNameToACopy(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	outdated := f.catalog.owned("ann", ref{id: f.upload("ann", "app", small(t, "1")).Id}).edited()
	current := f.catalog.owned("ann", ref{id: f.upload("ann", "app", small(t, "2")).Id})
	current.used.Store(time.Now().Add(-time.Hour).UnixNano())
	for text, n := range outdated.Names {
		n.Given = n.Given.Add(time.Hour)
		outdated.Names[text] = n
	}
	must(t, outdated.save(t.Context(), f.cas))
	_, err := f.Adopt(t.Context(), "ann", outdated.id, outdated.tree)
	must(t, err)

	f.low = true
	must(t, f.evict(t.Context(), time.Now()))
	must(t, f.Check("ann", current.id, "image"))
	must(t, f.evict(t.Context(), time.Now().Add(2*grace)))
	f.wantProblem(f.Check("ann", current.id, "image"), problem.NotFound, "no image")
}

func TestDeletedImageServesItsInstanceAfterARestart(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	id := f.upload("ann", "app", small(t, "x")).Id
	before := f.use("ann", "app", "instance")
	must(t, f.Delete(t.Context(), "ann", id))
	f.restart()
	after, err := f.Hold(id, "instance")
	must(t, err)
	must(t, f.evict(t.Context(), time.Now()))
	f.wantProblem(f.Check("ann", id, "image"), problem.NotFound, "no image")
	if !slices.Equal(after.Lower, before.Lower) || !slices.Equal(f.onDisk(), before.Lower) {
		t.Errorf("the layers were %q, are %q, and the disk has %q", before.Lower, after.Lower, f.onDisk())
	}
	f.Release("instance")
	must(t, f.evict(t.Context(), time.Now()))
	if pins, _ := f.cas.Pinned(t.Context()); len(pins) > 0 || len(f.onDisk()) > 0 {
		t.Errorf("%v and %q remain", pins, f.onDisk())
	}
}

func TestEviction(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pressure func(*fixture)
		want     []string
		trees    int
	}{
		"none":     {func(*fixture) {}, []string{"step", "", "named", ""}, 4},
		"age":      {func(f *fixture) { f.settings.EvictAfter = time.Hour }, []string{"named", ""}, 1},
		"low disk": {func(f *fixture) { f.low = true }, []string{"named", ""}, 1},
		"size":     {func(f *fixture) { f.settings.CacheBytes = 250 << 10 }, []string{"step", "named", ""}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			image := func(letter string) imagetest.Image { return small(t, strings.Repeat(letter, 100<<10)) }
			f.use("ann", f.upload("ann", "", image("h")).Id, "instance")
			f.upload("ann", "named", image("n"))
			f.upload("ann", "", image("u"))
			_, err := f.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: f.upload("ann", "", image("c")).Id, Name: "step", Cache: true})
			must(t, err)
			c.pressure(f)
			if must(t, f.evict(t.Context(), time.Now())); len(f.onDisk()) != 4 {
				t.Error("a new image was evicted")
			}
			must(t, f.evict(t.Context(), time.Now().Add(2*time.Hour)))
			if got := f.names("ann"); !slices.Equal(got, c.want) || len(f.onDisk()) != c.trees {
				t.Errorf("got %q with %d trees, want %q with %d", got, len(f.onDisk()), c.want, c.trees)
			}
			if f.restart(); len(f.read("ann", "named", "file")) != 100<<10 {
				t.Error("the named image lost its file")
			}
		})
	}
}

func TestOnlySyncedTreesSurviveAReboot(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.upload("ann", "synced", small(t, "synced"))
	must(t, f.trees.sync())
	f.upload("ann", "fresh", small(t, "fresh"))
	for _, root := range f.onDisk() {
		must(t, os.WriteFile(root+"/../"+infoFile, []byte(`{"boot": "earlier"}`), 0o600))
		must(t, os.WriteFile(root+"/file", []byte("as on disk"), 0o644))
	}
	must(t, os.MkdirAll(filepath.Join(f.onDisk()[0], "../../tmp-crashed", rootDir), 0o700))
	f.restart()
	must(t, f.evict(t.Context(), time.Now()))
	if trees := f.onDisk(); len(trees) != 1 || f.read("ann", "synced", "file") != "as on disk" || f.read("ann", "fresh", "file") != "fresh" {
		t.Errorf("the trees were %q", trees)
	}
}

func requireRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		suitetest.Require(t, "root", os.ErrPermission)
	}
}

func TestChangedIDsGiveNewOwners(t *testing.T) {
	t.Parallel()
	requireRoot(t)
	f := newFixture(t)
	id := f.upload("ann", "", imagetest.Image{}.With(t, imagetest.Dir("home", 0o755, 1000))).Id
	var roots []string
	for _, c := range []struct {
		first  int
		single bool
		want   uint32
	}{{1 << 30, false, 1<<30 + 1000}, {1 << 29, false, 1<<29 + 1000}, {1 << 29, true, 1 << 29}} {
		f.probe.FirstID, f.probe.Single = c.first, c.single
		f.restart()
		u, err := f.Hold(id, "instance")
		must(t, err)
		must(t, f.evict(t.Context(), time.Now()))
		info, err := os.Stat(u.Lower[0] + "/home")
		must(t, err)
		if roots = append(roots, u.Lower[0]); info.Sys().(*syscall.Stat_t).Uid != c.want || len(f.onDisk()) != len(roots) {
			t.Errorf("%+v: the owner is %d, and the trees are %q", c, info.Sys().(*syscall.Stat_t).Uid, f.onDisk())
		}
	}
}

func TestFullDiskLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	requireRoot(t)
	f := newFixture(t)
	must(t, os.Mkdir(f.probe.Dir, 0o700))
	must(t, unix.Mount("tmpfs", f.probe.Dir, "tmpfs", 0, "size=1m"))
	defer func() { must(t, unix.Unmount(f.probe.Dir, unix.MNT_DETACH)) }()
	big := small(t, strings.Repeat("x", 2<<20))
	_, err := f.Upload(t.Context(), "ann", "big", bytes.NewReader(big.Archive(t, "")))
	f.wantProblem(err, problem.LimitExceeded, "disk is full")
	f.upload("ann", "small", small(t, "x"))
	root, id := f.root("ann", "small")
	must(t, os.WriteFile(root.Path()+"/big", big.Layers[0], 0o644))
	_, err = f.Commit(t.Context(), "ann", id, root, "big", nil)
	f.wantProblem(err, problem.LimitExceeded, "disk is full")
	f.refusal = problem.Limit("", "the reserve", "")
	_, err = f.Commit(t.Context(), "ann", id, root, "big", nil)
	f.wantProblem(err, problem.LimitExceeded, "the reserve")
	if got := f.names("ann"); len(got) != 1 || len(f.onDisk()) != 1 {
		t.Errorf("the images are %q, and the trees %q", got, f.onDisk())
	}
}
