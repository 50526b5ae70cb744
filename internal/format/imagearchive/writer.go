package imagearchive

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func blobPath(d digest.Digest) string {
	return ocispec.ImageBlobsDir + "/" + strings.Replace(string(d), ":", "/", 1)
}

// Writer writes each blob of its images once, and skips all others. It does not verify digests.
type Writer struct {
	out *tar.Writer
	// missing has the paths that are still to be written.
	missing map[string]bool
}

// NewWriter writes the index. The images must have different manifests.
func NewWriter(to io.Writer, images ...Image) (*Writer, error) {
	w := &Writer{out: tar.NewWriter(to), missing: map[string]bool{}}
	for _, image := range images {
		for _, name := range append([]string{blobPath(image.Manifest.Digest), image.Config}, image.Layers...) {
			w.missing[name] = true
		}
	}
	index, err := ociIndex(images)
	if err != nil {
		return nil, err
	}
	if err := w.addJSON(ocispec.ImageIndexFile, index); err != nil {
		return nil, err
	}
	if err := w.addJSON(dockerIndexFile, images); err != nil {
		return nil, err
	}
	return w, w.addJSON(ocispec.ImageLayoutFile, ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion})
}

// WriteImage writes a whole archive with one image. fill writes the content of one of its layers.
func WriteImage(to io.Writer, manifest, config []byte, layers []ocispec.Descriptor, fill func(layer int, to io.Writer) error) error {
	image, err := Describe(manifest)
	if err != nil {
		return err
	}
	w, err := NewWriter(to, image)
	if err != nil {
		return err
	}
	for _, document := range [][]byte{manifest, config} {
		if err := w.addBytes(blobPath(digest.FromBytes(document)), document); err != nil {
			return err
		}
	}
	for i, layer := range layers {
		if err := w.add(blobPath(layer.Digest), layer.Size, func(to io.Writer) error { return fill(i, to) }); err != nil {
			return err
		}
	}
	return w.Close()
}

func (w *Writer) addJSON(name string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	w.missing[name] = true
	return w.addBytes(name, data)
}

func (w *Writer) addBytes(name string, data []byte) error {
	return w.add(name, int64(len(data)), func(to io.Writer) error {
		_, err := to.Write(data)
		return err
	})
}

func (w *Writer) add(name string, size int64, fill func(io.Writer) error) error {
	if !w.missing[name] {
		return nil
	}
	if err := w.out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: size}); err != nil {
		return err
	}
	delete(w.missing, name)
	return fill(w.out)
}

// CopyBlobs takes the missing blobs that another archive has.
func (w *Writer) CopyBlobs(archive io.Reader) error {
	r := tar.NewReader(archive)
	content := func(to io.Writer) error {
		_, err := io.Copy(to, r)
		return err
	}
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := w.add(h.Name, h.Size, content); err != nil {
			return err
		}
	}
}

// Close ends the archive, unless a blob is missing.
func (w *Writer) Close() error {
	if len(w.missing) > 0 {
		return fmt.Errorf("the archive is incomplete: it lacks %d of its blobs", len(w.missing))
	}
	return w.out.Close()
}
