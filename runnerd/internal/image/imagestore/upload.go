package imagestore

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxArchiveEntries = 10_000
	maxArchivePath    = 512
	// containerdNameKey has the whole name in Docker's and containerd's archives.
	containerdNameKey = "io.containerd.image.name"
	// concurrentUploads limits a family's uploads, which each hold a temporary file and decompressors.
	// A waiting one holds a part of its connection's window, so waitingUploads limits those.
	concurrentUploads, waitingUploads = 4, 64
)

var uploads = decodelimit.NewBudget(concurrentUploads, waitingUploads)

// MaxUpload returns images.max_bytes.
func MaxUpload(s *Store) int64 { return s.cfg.Settings().MaxBytes }

// Upload is Variant.Upload without an architecture.
func (s *Store) Upload(ctx context.Context, agent, name string, data io.Reader) (*skerryv1.Image, error) {
	return Variant{Store: s}.Upload(ctx, agent, name, data)
}

// Upload stores an OCI or Docker archive, or a SIF or squashfs file, as an image of the agent. Without a name it uses the archive's.
func (v Variant) Upload(ctx context.Context, agent, name string, data io.Reader) (*skerryv1.Image, error) {
	s := v.Store
	named, err := parseName(name)
	if err != nil {
		return nil, err
	}
	if err := s.AdmitImage(ctx, agent); err != nil {
		return nil, err
	}
	turn, err := awaitTurn(ctx, uploads, "data", concurrentUploads+waitingUploads, "uploads of images")
	if err != nil {
		return nil, err
	}
	defer turn.Release()
	img, err := s.storing(ctx, agent, "data", func(j *job) (*image, error) {
		temp, err := tempFile(ctx, s.cas)
		if err != nil {
			return nil, err
		}
		defer temp.Close()
		plain, done, err := decompress(data)
		if err != nil {
			return nil, err
		}
		defer done()
		isSIF, plain := detectSIF(plain)
		if isSIF {
			return j.putSIF(ctx, plain, temp, v.wanted(), named)
		}
		return j.putArchive(ctx, plain, temp, v.wanted(), named)
	})
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}

// putArchive stores an uncompressed OCI or Docker archive.
func (j *job) putArchive(ctx context.Context, plain io.Reader, temp *os.File, wanted preference, named ref) (*image, error) {
	a, err := j.store.newJob(j.agent, j.holder).readArchive(ctx, plain, temp)
	if err != nil {
		return nil, err
	}
	c, ownNames, err := a.contents(wanted)
	if err == nil {
		err = cmp.Or(wanted.check(c), c.admit(j.limits))
	}
	if err != nil {
		return nil, err
	}
	names := named.names(false)
	if len(names) == 0 {
		names = usableNames(ownNames)
	}
	blobs, err := j.eachLayer(ctx, c, func(ctx context.Context, l Layer) (blob, error) {
		m, ok := a.blobs[l.Digest]
		if !ok {
			return blob{}, invalidf("the blob %s is missing", l.Digest)
		}
		return j.reuseLayer(ctx, j.agent, l, func() (blob, error) { return j.storeLayer(ctx, l, a.open(m), a.open(m)) })
	})
	if err != nil {
		return nil, err
	}
	return putImage(ctx, j.store.cas, c, blobs, record{Agent: j.agent, Names: names})
}

func tempFile(ctx context.Context, store *cas.Store) (*os.File, error) {
	session, err := store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	defer session.End()
	return session.TempFile()
}

// archive is the files of an upload. Its index may come last, so all go to a temporary file first.
type archive struct {
	temp  *os.File
	files map[string]member
	links map[string]string
	blobs map[digest.Digest]member
}

type member struct {
	digest       digest.Digest
	offset, size int64
}

func (a *archive) open(m member) io.Reader { return io.NewSectionReader(a.temp, m.offset, m.size) }

// fetch is a fetcher.
func (a *archive) fetch(d ocispec.Descriptor, what string) ([]byte, error) {
	m, ok := a.blobs[d.Digest]
	if !ok {
		return nil, invalidf("its %s %s is missing", what, d.Digest)
	}
	return readDocument(a.open(m), what)
}

func (j *job) readArchive(ctx context.Context, plain io.Reader, temp *os.File) (*archive, error) {
	a := &archive{temp: temp, files: map[string]member{}, links: map[string]string{}, blobs: map[digest.Digest]member{}}
	end, buf := int64(0), make([]byte, bufferSize)
	// The files are metered apart, because a sparse one is larger than its entry.
	r := tar.NewReader(j.store.newJob(j.agent, j.holder).metered(ctx, plain))
	content := readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		return n, archiveError(err)
	})
	for range maxArchiveEntries {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return a, nil
		} else if err != nil {
			return nil, archiveError(err)
		}
		if len(h.Name) > maxArchivePath || len(h.Linkname) > maxArchivePath {
			return nil, invalidf("the archive has a path of more than %d bytes", maxArchivePath)
		}
		switch name := path.Clean("/" + h.Name); h.Typeflag {
		case tar.TypeReg:
			if h.Size > j.limits.MaxBytes-end {
				return nil, tooLarge(j.limits.MaxBytes, "bytes", "max_bytes")
			}
			sum := newTally()
			if _, err := io.CopyBuffer(io.MultiWriter(j.meter(ctx), sum, temp), content, buf); err != nil {
				return nil, err
			}
			m := member{sum.Digest(), end, sum.size}
			a.files[name], a.blobs[m.digest] = m, m
			end += m.size
		case tar.TypeSymlink:
			a.links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			a.links[name] = path.Clean("/" + h.Linkname)
		}
	}
	return nil, invalidf("the archive has more than %d entries", maxArchiveEntries)
}

// archiveError separates the faults of an archive from those of its source.
func archiveError(err error) error {
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return invalid("the archive is incomplete, or not a tar archive")
	case err != nil && strings.HasPrefix(err.Error(), "archive/tar:"):
		return invalid("it is not a tar archive, a SIF file or a squashfs file")
	}
	return err
}

func (a *archive) file(name string) (member, error) {
	name = path.Clean("/" + name)
	if m, ok := a.files[cmp.Or(a.links[name], name)]; ok {
		return m, nil
	}
	return member{}, invalidf("the archive has no file %.200q", name[1:])
}

func (a *archive) decode(name, what string, into any) (raw []byte, err error) {
	m, err := a.file(name)
	if err != nil {
		return nil, err
	}
	if raw, err = readDocument(a.open(m), what); err != nil {
		return nil, err
	}
	return raw, decode(raw, what, into)
}

// contents returns the archive's image and its names.
func (a *archive) contents(wanted preference) (contents, []string, error) {
	_, noIndex := a.file(ocispec.ImageIndexFile)
	_, noManifest := a.file("manifest.json")
	if noIndex == nil {
		c, names, err := a.oci(wanted)
		if !errors.Is(err, emptyIndex) || noManifest != nil {
			return c, names, err
		}
	}
	if noManifest == nil {
		return a.docker()
	}
	if len(a.files)+len(a.links) == 0 {
		return contents{}, nil, invalid("it is empty")
	}
	return contents{}, nil, invalid("the archive has neither index.json nor manifest.json, as docker save and podman save write them")
}

const severalImages = invalid("the archive has several images, and an upload takes one")

func (a *archive) oci(wanted preference) (c contents, names []string, err error) {
	var index document
	if _, err := a.decode(ocispec.ImageIndexFile, "index", &index); err != nil {
		return c, nil, err
	}
	images := wanted.candidates(index.Manifests)
	if len(images) == 0 {
		return c, nil, emptyIndex
	}
	chosen, err := wanted.choose(images)
	if err != nil {
		return c, nil, err
	}
	for _, m := range images {
		if m.Digest == chosen.Digest {
			names = append(names, nameOf(m))
		} else if m.Platform == nil || wanted.rank(m) == wanted.rank(chosen) {
			return c, nil, severalImages
		}
	}
	if cmp.Or(names...) == "" { // another platform's entry may have the name
		names = []string{nameOf(index.Manifests[0])}
	}
	fetch := fetcher(a.fetch)
	raw, err := fetch.verified(chosen, "manifest")
	if err != nil {
		return c, nil, err
	}
	c, err = wanted.selectImage(raw, fetch)
	return c, names, err
}

// nameOf returns the name of an entry of index.json, or "".
func nameOf(m ocispec.Descriptor) string {
	name := m.Annotations[ocispec.AnnotationRefName]
	if !strings.ContainsAny(name, ":/") { // only a tag, such as "latest"
		name = ""
	}
	return cmp.Or(m.Annotations[containerdNameKey], name)
}

// usableNames leaves out what cannot be the name of an agent's image.
func usableNames(texts []string) map[string]name {
	names := map[string]name{}
	for _, text := range texts {
		if r, err := parseName(text); err == nil {
			maps.Copy(names, r.names(false))
		}
	}
	return names
}

// docker reads the format of docker save, which has no manifest for the image, and makes one.
func (a *archive) docker() (c contents, names []string, err error) {
	var images []struct {
		Config           string
		RepoTags, Layers []string
	}
	if _, err := a.decode("manifest.json", "manifest", &images); err != nil {
		return c, nil, err
	}
	if len(images) == 0 {
		return c, nil, invalid("its manifest lists no image")
	} else if len(images) > 1 {
		return c, nil, severalImages
	}
	m := document{SchemaVersion: 2, MediaType: ocispec.MediaTypeImageManifest}
	for i, file := range append([]string{images[0].Config}, images[0].Layers...) {
		found, err := a.file(file)
		if err != nil {
			return c, nil, err
		}
		d := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: found.digest, Size: found.size}
		if i == 0 {
			m.Config, m.Config.MediaType = d, ocispec.MediaTypeImageConfig
		} else {
			m.Layers = append(m.Layers, d)
		}
	}
	raw, err := json.Marshal(m)
	if err == nil {
		c, err = resolve(raw, a.fetch)
	}
	if err == nil {
		err = a.checkLayers(c)
	}
	return c, images[0].RepoTags, err
}

// checkLayers compares uncompressed layers with the configuration, a Docker archive's only checksum.
func (a *archive) checkLayers(c contents) error {
	for i, l := range c.manifest.Layers {
		if want := c.config.RootFS.DiffIDs[i]; l.Digest != want {
			magic := make([]byte, magicSize)
			_, _ = io.ReadFull(a.open(a.blobs[l.Digest]), magic) // a short layer is not compressed
			if !isCompressed(magic) {
				return invalidf("the layer %.100q has the digest %s", want, l.Digest)
			}
		}
	}
	return nil
}
