package layertree

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/klauspost/compress/zstd"

	"skerry.internal/cas"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newStore(t testing.TB) *cas.Store {
	store, err := cas.Open(context.Background(), t.TempDir(), cas.Config{})
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	return store
}

type recorder struct{ bytes.Buffer }

func (r *recorder) File(_ cas.Entry, content io.Reader) error {
	_, err := r.ReadFrom(content)
	return err
}

// roundTrip fails the test if an archive that Split accepts comes back changed.
func roundTrip(t *testing.T, store *cas.Store, archive []byte) (cas.Digest, error) {
	t.Helper()
	var split, joined, whole recorder
	tree, err := Split(t.Context(), store, bytes.NewReader(archive), 1e6, &split)
	if err != nil {
		return tree, err
	}
	must(t, Join(t.Context(), store, tree, func(e cas.Entry) (io.ReadCloser, error) { return store.OpenFile(t.Context(), e) }, &joined, &whole))
	for i, got := range []*recorder{&split, &joined, &whole} {
		if !bytes.Equal(got.Bytes(), archive) {
			t.Fatalf("copy %d differs, with %d bytes of %d", i, got.Len(), len(archive))
		}
	}
	return tree, nil
}

// build returns an archive with a file of each size, whose content depends on the size alone.
func build(t testing.TB, mtime int64, sizes ...int) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, size := range sizes {
		must(t, w.WriteHeader(&tar.Header{Name: fmt.Sprint("dir/", size), Size: int64(size), ModTime: time.Unix(mtime, 0)}))
		_, err := io.CopyN(w, rand.NewChaCha8([32]byte{byte(size), byte(size >> 8)}), int64(size))
		must(t, err)
	}
	must(t, w.Close())
	return out.Bytes()
}

func TestArchivesOfGNUTarComeBackUnchanged(t *testing.T) {
	store := newStore(t)
	for _, format := range []string{"gnu", "posix", "posix --sparse-version=0.0", "posix --sparse-version=0.1"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", `seq 400000 >large; seq 20000 >sparse; truncate -s 9M sparse; echo end >>sparse
			: >empty; echo long >$(printf %0200d 1); ln large link; ln -s large symlink; mkfifo fifo; tar -c --sparse --format=`+format+" .")
		cmd.Dir = t.TempDir()
		archive, err := cmd.Output()
		must(t, err)
		_, err = roundTrip(t, store, archive)
		must(t, err)
	}
}

func TestASecondBuildAddsLittle(t *testing.T) {
	store := newStore(t)
	var sizes []int
	for i := range 2000 {
		sizes = append(sizes, 1000+i)
	}
	first, err := roundTrip(t, store, build(t, 1, sizes...))
	must(t, err)
	archive := build(t, 2, slices.Insert(sizes, 5, 100)...)
	second, err := roundTrip(t, store, archive)
	must(t, err)
	added, err := store.Footprints(t.Context(), []cas.Digest{first, second})
	if err != nil || added[1].Objects > 6 || added[1].Bytes > added[0].Bytes/50 {
		t.Errorf("the builds take %v, %v", added, err)
	}
	if again, err := Split(t.Context(), store, iotest.HalfReader(bytes.NewReader(archive)), 1e6, Discard{}); again != second {
		t.Errorf("short reads gave another tree, %v", err)
	}
}

func TestFailuresNameTheirCause(t *testing.T) {
	store, archive, broken := newStore(t), build(t, 1, 100, 2*cas.ChunkedFrom), errors.New("broken source")
	for _, end := range []int{100, 550, 5000, cas.ChunkedFrom + 5000} {
		if _, err := roundTrip(t, store, archive[:end]); !errors.Is(err, ErrNotTar) {
			t.Errorf("%d bytes gave %v", end, err)
		}
		_, err := Split(t.Context(), store, io.MultiReader(bytes.NewReader(archive[:end]), iotest.ErrReader(broken)), 2, Discard{})
		if !errors.Is(err, broken) || errors.Is(err, ErrNotTar) {
			t.Errorf("a failure after %d bytes gave %v", end, err)
		}
	}
	if _, err := Split(t.Context(), store, bytes.NewReader(archive), 1, Discard{}); !errors.Is(err, ErrTooManyEntries) {
		t.Errorf("two entries gave %v", err)
	}
}

func FuzzSplit(f *testing.F) {
	store := newStore(f)
	f.Add([]byte{})
	f.Add(build(f, 1, 0, 1, 512))
	f.Add(build(f, 1<<40, 3)[:1539])
	f.Fuzz(func(t *testing.T, archive []byte) {
		if _, err := roundTrip(t, store, archive); err != nil && !errors.Is(err, ErrNotTar) {
			t.Error(err)
		}
	})
}

func FuzzHeaders(f *testing.F) {
	encoder, err := zstd.NewWriter(nil)
	must(f, err)
	f.Add([]byte("\x02ab\x00"))
	f.Add([]byte("\xff\xff\x7f"))
	f.Fuzz(func(t *testing.T, records []byte) {
		left := len(records)
		err := readHeaders(bytes.NewReader(encoder.EncodeAll(records, nil)), func(piece []byte) error {
			left -= 1 + len(piece)
			return nil
		})
		if left < 0 || err != nil && !errors.Is(err, cas.ErrCorrupt) {
			t.Errorf("%d bytes are left, %v", left, err)
		}
	})
}
