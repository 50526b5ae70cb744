package imagearchive

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func single(t testing.TB, layers ...string) ([]byte, Image) {
	config := []byte("{}")
	m := ocispec.Manifest{Config: Descriptor("", config)}
	for _, layer := range layers {
		m.Layers = append(m.Layers, Descriptor("", []byte(layer)))
	}
	manifest, err := json.Marshal(m)
	must(t, err)
	var out bytes.Buffer
	must(t, WriteImage(&out, manifest, config, m.Layers, func(i int, to io.Writer) error {
		_, err := io.WriteString(to, layers[i])
		return err
	}))
	index, err := ReadIndex(bytes.NewReader(out.Bytes()))
	must(t, err)
	return out.Bytes(), index[0]
}

func TestJoinedArchivesHaveEachBlobOnce(t *testing.T) {
	first, a := single(t, "BASE", "ONE", "BASE")
	second, b := single(t, "BASE", "TWO")
	a.RepoTags = []string{"a:1", "a:2"}
	var out bytes.Buffer
	w, err := NewWriter(&out, a, b)
	must(t, err)
	must(t, errors.Join(w.CopyBlobs(bytes.NewReader(first)), w.CopyBlobs(bytes.NewReader(second)), w.Close()))
	for _, layer := range []string{"BASE", "ONE", "TWO"} {
		if n := bytes.Count(out.Bytes(), []byte(layer)); n != 1 {
			t.Errorf("the archive has %s %d times", layer, n)
		}
	}
	got, err := ReadIndex(&out)
	if err != nil || len(got) != 2 || len(got[0].Layers) != 3 || !slices.Equal(got[0].RepoTags, a.RepoTags) || got[1].Manifest.Digest != b.Manifest.Digest {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAnArchiveThatIsCutOffIsAnError(t *testing.T) {
	whole, image := single(t, "BASE", "LAST")
	for size := 0; size <= bytes.Index(whole, []byte("LAST")); size += 128 {
		w, err := NewWriter(io.Discard, image)
		must(t, err)
		if w.CopyBlobs(bytes.NewReader(whole[:size])) == nil && w.Close() == nil {
			t.Errorf("%d bytes count as the whole archive", size)
		}
	}
}

func FuzzReadIndex(f *testing.F) {
	seed, _ := single(f, "layer")
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		images, err := ReadIndex(bytes.NewReader(data))
		if err != nil {
			return
		}
		if w, err := NewWriter(io.Discard, images[0]); err == nil {
			_ = w.CopyBlobs(bytes.NewReader(data))
		}
	})
}
