// Package imagefamily reads and serves the images of the benchmark for many images.
// The program in the directory generate makes them from real packages.
//
// All images start with Debian and Python, and have their tag in [TagFile].
//
//   - The tasks resemble SWE-bench's. Each has an environment's layer, and a layer with a
//     project's source release, an editable install of it, and five changed files. There is
//     no .git directory. Every layer has its own modification times. As with pip, the byte
//     code of an environment contains those times, so no two environments have equal .pyc files.
//   - [PairA] and [PairB] have about 630 MiB. Their last layers differ in one small package and
//     in all times. Their byte code is checked by hash, so it is equal.
//   - [Large] is PairA with PyTorch and CUDA libraries, about 3 GiB in all.
//
// The images of [Torch] are for the benchmark of cold starts. They have their own [Dir], and no TagFile.
package imagefamily

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// The size of the family, and the tags of the images that are not tasks.
const (
	Environments = 10
	TasksEach    = 10

	PairA = "pair-a"
	PairB = "pair-b"
	Large = "large"
)

// TagFile is the file in which an image has its tag.
const TagFile = "/opt/tag"

// Task returns the tag of a task's image.
func Task(environment, task int) string { return fmt.Sprintf("env%d-task%d", environment, task) }

// Dir is an OCI image layout that also lists the contents of the layers.
type Dir string

// Index is the path of the file that is written last.
func (d Dir) Index() string { return filepath.Join(string(d), ocispec.ImageIndexFile) }

// Blob is the path of a layer, configuration or manifest.
func (d Dir) Blob(blob digest.Digest) string {
	return filepath.Join(string(d), "blobs", "sha256", blob.Encoded())
}

// Contents is the path of a layer's list of [Content], in JSON.
func (d Dir) Contents(layer digest.Digest) string {
	return filepath.Join(string(d), "contents", layer.Encoded())
}

// Content describes the data of a regular file.
type Content struct {
	// Digest is that of the file before Stamp was written to it.
	Digest digest.Digest
	// Stamp is the source's time in the header of byte code, or else 0.
	Stamp int64 `json:",omitempty"`
	Size  int64
	// Compressed is the size with zstd's default level, and at most Size.
	Compressed int64
}

// Family is a complete Dir.
type Family struct {
	dir       Dir
	manifests map[string]digest.Digest // by tag
}

// Open reads the index.
func Open(dir Dir) (*Family, error) {
	index, err := readJSON[ocispec.Index](dir.Index())
	if err != nil {
		return nil, err
	}
	f := &Family{dir: dir, manifests: map[string]digest.Digest{}}
	for _, m := range index.Manifests {
		f.manifests[m.Annotations[ocispec.AnnotationRefName]] = m.Digest
	}
	return f, nil
}

func readJSON[T any](path string) (T, error) {
	var document T
	data, err := os.ReadFile(path)
	if err != nil {
		return document, err
	}
	err = json.Unmarshal(data, &document)
	return document, err
}

// Sizes are the bytes of a set of images. A layer counts once.
type Sizes struct {
	Archives, Unpacked int64
	// Distinct counts equal files once, and Compressed is the same with each file compressed.
	Distinct, Compressed int64
	// Restamped is the part of Compressed that is byte code with only another time.
	Restamped int64
}

// Sizes adds up the images with these tags.
func (f *Family) Sizes(tags ...string) (Sizes, error) {
	layers, err := f.layers(tags)
	if err != nil {
		return Sizes{}, err
	}
	var sum Sizes
	files, digests := map[Content]bool{}, map[digest.Digest]bool{}
	for layer, size := range layers {
		contents, err := readJSON[[]Content](f.dir.Contents(layer))
		if err != nil {
			return Sizes{}, err
		}
		sum.Archives += size
		for _, c := range contents {
			sum.Unpacked += c.Size
			if files[c] {
				continue
			}
			sum.Distinct += c.Size
			sum.Compressed += c.Compressed
			if digests[c.Digest] {
				sum.Restamped += c.Compressed
			}
			files[c], digests[c.Digest] = true, true
		}
	}
	return sum, nil
}

// Preload reads the layers of images into the page cache, so that the first client is not at a disadvantage.
func (f *Family) Preload(tags ...string) error {
	layers, err := f.layers(tags)
	if err != nil {
		return err
	}
	for layer := range layers {
		file, err := os.Open(f.dir.Blob(layer))
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, file)
		file.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *Family) layers(tags []string) (map[digest.Digest]int64, error) {
	sizes := map[digest.Digest]int64{}
	for _, tag := range tags {
		blob, ok := f.manifests[tag]
		if !ok {
			return nil, fmt.Errorf("%s has no image %s", f.dir, tag)
		}
		manifest, err := readJSON[ocispec.Manifest](f.dir.Blob(blob))
		if err != nil {
			return nil, err
		}
		for _, layer := range manifest.Layers {
			sizes[layer.Digest] = layer.Size
		}
	}
	return sizes, nil
}
