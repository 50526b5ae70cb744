package imagestore

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// noise cannot be compressed.
func noise(seed, size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(data)
	return string(data)
}

const (
	commonBytes = cas.ChunkedFrom + 1000
	ownBytes    = 100 << 10
)

// sibling has one gzip layer, which differs from its siblings' in one file and in its times.
func sibling(t testing.TB, n int) imagetest.Image {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, file := range [][2]string{{"common", noise(0, commonBytes)}, {"own", noise(n, ownBytes)}} {
		must(t, w.WriteHeader(&tar.Header{Name: file[0], Size: int64(len(file[1])), ModTime: time.Unix(int64(n), 0)}))
		_, err := io.WriteString(w, file[1])
		must(t, err)
	}
	must(t, w.Close())
	return imagetest.Image{Layers: [][]byte{imagetest.Gzip(t, archive.Bytes())}}
}

func (f *fixture) wantSibling(ref string, n int) {
	f.t.Helper()
	h, err := f.Host(f.t.Context())
	must(f.t, err)
	defer f.Release("reader")
	dir := f.t.TempDir()
	_, err = h.Merge(f.t.Context(), dir, f.use("ann", ref, "reader").Lower)
	must(f.t, err)
	common, _ := os.ReadFile(dir + "/common")
	own, _ := os.ReadFile(dir + "/own")
	if info, _ := os.Stat(dir + "/common"); string(common) != noise(0, commonBytes) || string(own) != noise(n, ownBytes) || info.ModTime().Unix() != int64(n) {
		f.t.Errorf("%s has wrong files", ref)
	}
}

func (f *fixture) withSharing(sharing layer.Sharing) *fixture {
	f.probe.Method, f.probe.Sharing = layer.Overlay, sharing
	f.restart()
	return f
}

func sharingFixture(t *testing.T) *fixture {
	t.Parallel()
	requireRoot(t)
	return newFixture(t).withSharing(layer.Metacopy)
}

func (f *fixture) pooled() []string {
	files, err := filepath.Glob(layer.Pool(filepath.Join(f.probe.Dir, "*", poolDir)).Dir() + "/*/*")
	must(f.t, err)
	return files
}

func (f *fixture) publish(image imagetest.Image) (ref string) {
	top, blobs := image.Blobs(f.t)
	return f.serve(fakeRegistry(top, blobs, nil)) + "/app"
}

//skerry:test slow
func TestSiblingsShareTheirFiles(t *testing.T) {
	f := sharingFixture(t)
	refs := []string{f.publish(sibling(t, 1)), f.publish(sibling(t, 2))}
	for i, ref := range refs {
		f.wantSibling(ref, i+1)
		f.restart()
	}
	must(t, f.evictor.measure(t.Context()))
	const distinct = commonBytes + 2*ownBytes
	for _, got := range []int64{f.DiskUse()[""].Stored, f.DiskUse()[""].Unpacked.Bytes, f.evictor.census().cached() / 2} {
		if got < distinct || got > distinct+10<<10 || len(f.pooled()) != 3 {
			t.Errorf("%d distinct bytes take %d, and the pool has %q", distinct, got, f.pooled())
		}
	}
	must(t, f.Delete(t.Context(), "", refs[0]))
	f.wantSibling(refs[1], 2)
	left := len(f.pooled())
	must(t, f.Delete(t.Context(), "", refs[1]))
	if left != 2 || len(f.pooled()) > 0 {
		t.Errorf("the pool had %d files, and has %q", left, f.pooled())
	}
}

func TestReflinksShareFiles(t *testing.T) {
	t.Parallel()
	requireRoot(t)
	dir := t.TempDir()
	err := exec.CommandContext(t.Context(), "sh", "-ec", `PATH=$PATH:/usr/sbin; truncate -s 320M "$0/fs"; mkfs.xfs -q "$0/fs"; mount -o loop "$0/fs" "$0"`, dir).Run()
	suitetest.Require(t, "XFS on a loop device", err)
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	f := newFixture(t)
	f.probe.Dir = dir + "/images"
	f.restart()
	free := func() int64 {
		var st unix.Statfs_t
		must(t, errors.Join(f.trees.sync(), unix.Statfs(dir, &st)))
		return int64(st.Bfree) * st.Bsize
	}
	f.upload("ann", "one", sibling(t, 1))
	before := free()
	f.upload("ann", "two", sibling(t, 2))
	if added := before - free(); added > commonBytes/2 {
		t.Errorf("a sibling took %d bytes", added)
	}
	must(t, f.Delete(t.Context(), "ann", "one"))
	f.wantSibling("two", 2)
}

func TestUnsyncedFilesAreNotSharedAfterAReboot(t *testing.T) {
	f := sharingFixture(t)
	f.upload("ann", "one", sibling(t, 1))
	for dir, tree := range f.trees.all() {
		tree.Boot = "earlier"
		must(t, os.WriteFile(filepath.Join(dir, infoFile), imagetest.JSON(t, tree.treeInfo), 0o600))
	}
	for _, file := range f.pooled() {
		must(t, os.Truncate(file, 0))
	}
	f.restart()
	f.upload("ann", "two", sibling(t, 2))
	must(t, f.evict(t.Context(), time.Now()))
	if len(f.pooled()) != 2 {
		t.Errorf("the pool has %q", f.pooled())
	}
	f.wantSibling("two", 2)
	f.wantSibling("one", 1)
}

func TestDamagedPoolIsRepaired(t *testing.T) {
	f := sharingFixture(t)
	f.upload("ann", "one", sibling(t, 1))
	common := f.pooled()[0]
	for i, damage := range []func() error{
		func() error { return os.Remove(common) },
		func() error { return os.Truncate(common, 10) },
		func() error { return os.WriteFile(common, make([]byte, commonBytes), 0o600) },
	} {
		f.cfg.StoreOnly = true
		f.upload("ann", "next", sibling(t, i+2))
		f.cfg.StoreOnly = false
		must(t, damage())
		f.wantSibling("next", i+2)
		f.wantSibling("one", 1)
	}
}

func TestStubsAreNotUsedWithoutSharing(t *testing.T) {
	f := sharingFixture(t)
	f.upload("ann", "app", small(t, "content"))
	lower := f.withSharing(layer.Unshared).use("ann", "app", "instance").Lower
	if content, err := os.ReadFile(lower[0] + "/file"); string(content) != "content" {
		t.Errorf("the file has %q, %v", content, err)
	}
}

func TestAFailedLayerLeavesThePoolEmpty(t *testing.T) {
	f := sharingFixture(t)
	image := imagetest.Image{}.With(t, imagetest.Text("file", 0o644, "x"), imagetest.Text("../outside", 0o644, "y"))
	_, err := f.Upload(t.Context(), "ann", "", bytes.NewReader(image.Archive(t, "")))
	if err == nil || len(f.pooled()) > 0 {
		t.Errorf("got %v, and %q remain", err, f.pooled())
	}
}

func TestASetLargerThanTheCacheKeepsItsImages(t *testing.T) {
	t.Parallel()
	f := newFixture(t).withSharing(layer.Unshared)
	f.settings.CacheBytes = 4 * commonBytes
	for n := 1; n <= 5; n++ {
		f.wantSibling(f.publish(sibling(t, n)), n)
		f.evictor.footprints.Store(&footprints{})
		must(t, errors.Join(f.evictor.measure(t.Context()), f.evict(t.Context(), time.Now())))
		if len(f.onDisk()) != min(n, 2) {
			t.Errorf("%d images have %d trees", n, len(f.onDisk()))
		}
	}
	must(t, f.evict(t.Context(), time.Now().Add(time.Hour)))
	if len(f.names("ann")) != 5 {
		t.Errorf("the images are %q", f.names("ann"))
	}
}

func TestAFullDiskEvictsBeforeItRefuses(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.evictor.started.Store(true)
	f.cfg.LowOnSpace = func(context.Context) bool { return len(f.trees.all())+len(f.catalog.all()) > 4 }
	f.cfg.Admit = func(ctx context.Context, _ string) error {
		if enough := func() bool { return !f.cfg.LowOnSpace(ctx) }; !enough() && !f.Space.Free(ctx, enough) {
			return unix.ENOSPC
		}
		return nil
	}
	held := f.use("ann", f.publish(small(t, "held")), "running")
	for n := range 8 {
		f.use("ann", f.publish(small(t, fmt.Sprint(n))), "instance")
		f.Release("instance")
	}
	if !slices.Contains(f.onDisk(), held.Lower[0]) || f.catalog.byID(held.Image.Id, "") == nil {
		t.Error("an image in use was evicted")
	}
}

func TestAnArchiveOfSimilarFilesDoesNotEvadeTheQuota(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var files []imagetest.File
	for i := range 100 {
		files = append(files, imagetest.Text(fmt.Sprint(i), 0o644, fmt.Sprint(noise(1, 10_000), i)))
	}
	f.upload("ann", "app", imagetest.Image{Layers: [][]byte{imagetest.Gzip(t, imagetest.Image{}.With(t, files...).Layers[0])}})
	f.restart()
	if got := f.StoredBytes()["ann"]; got < 250_000 {
		t.Errorf("a megabyte counts as %d bytes", got)
	}
}
