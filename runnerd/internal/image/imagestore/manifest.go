package imagestore

import (
	"encoding/json"
	"io"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
)

const (
	maxDocumentBytes = 4 << 20
	// maxConfigBytes limits the part of a configuration that is kept in memory and listed.
	maxConfigBytes = 256 << 10
	maxLayers      = 128
	maxNameBytes   = 512
	maxIndexDepth  = 4

	// hostSystemKey marks the manifest of a snapshot that has only HOME and /tmp. Such an
	// image is trusted to have directories there, so only Commit makes one.
	hostSystemKey = "internal.skerry.host-system"
	// snapshotKey marks a layer that Commit made, and may squash.
	snapshotKey = "internal.skerry.snapshot"
)

var documentLimits = decodelimit.Limits{Depth: 100, Items: 20_000}

// document is an image's manifest, or an index of manifests. Docker's have the same fields.
type document struct {
	SchemaVersion int                  `json:"schemaVersion"`
	MediaType     string               `json:"mediaType,omitempty"`
	Config        ocispec.Descriptor   `json:"config"`
	Layers        []ocispec.Descriptor `json:"layers"`
	Manifests     []ocispec.Descriptor `json:"manifests,omitempty"`
	Annotations   map[string]string    `json:"annotations,omitempty"`
}

// contents is a checked manifest with its configuration.
type contents struct {
	manifest               document
	config                 configDocument
	rawManifest, rawConfig []byte
	// variants are the architectures of the image and of the indexes that led to it.
	variants []string
}

// readDocument reads a manifest, an index or a configuration.
func readDocument(r io.Reader, what string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxDocumentBytes+1))
	if len(data) > maxDocumentBytes {
		return nil, invalidf("its %s is larger than 4 MiB", what)
	}
	return data, err
}

func decode(data []byte, what string, into any) error {
	if err := documentLimits.JSON(data); err != nil {
		return invalidf("its %s is over the limit of %s", what, err.Limit)
	}
	if err := json.Unmarshal(data, into); err != nil {
		return invalidf("its %s is not valid: %.200v", what, err)
	}
	return nil
}

// fetcher returns a document whose descriptor has been checked.
type fetcher func(d ocispec.Descriptor, what string) ([]byte, error)

func (f fetcher) verified(d ocispec.Descriptor, what string) ([]byte, error) {
	if err := checkDescriptor(d); err != nil {
		return nil, err
	}
	if d.Size > maxDocumentBytes {
		return nil, invalidf("its %s is larger than 4 MiB", what)
	}
	data, err := f(d, what)
	if err == nil && digest.FromBytes(data) != d.Digest {
		return nil, invalidf("its %s does not have the digest %s", what, d.Digest)
	}
	return data, err
}

func checkDescriptor(d ocispec.Descriptor) error {
	if parsed, err := cas.ParseDigest(string(d.Digest)); err != nil || parsed.String() != string(d.Digest) || parsed.IsZero() || d.Size < 0 {
		return invalidf("%.100q with size %d is not a SHA-256 descriptor", d.Digest, d.Size)
	}
	return nil
}

// resolve checks the manifest raw and reads its configuration.
func resolve(raw []byte, fetch fetcher) (c contents, err error) {
	c.rawManifest = raw
	if err := decode(raw, "manifest", &c.manifest); err != nil {
		return c, err
	}
	if err := c.manifest.check(); err != nil {
		return c, err
	}
	if c.rawConfig, err = fetch.verified(c.manifest.Config, "configuration"); err != nil {
		return c, err
	}
	if err := decode(c.rawConfig, "configuration", &c.config); err != nil {
		return c, err
	}
	if len(c.config.RootFS.DiffIDs) != len(c.manifest.Layers) {
		return c, invalid("its manifest and its configuration list different layers")
	}
	// Only admit checks the fields that earlier versions ignored, so that every stored image opens.
	checked := imageConfig{ImageConfig: c.config.Config.ImageConfig}
	checked.StopSignal = ""
	return c, checkConfig(configOf(checked))
}

func (m document) check() error {
	switch {
	case m.SchemaVersion != 2:
		return invalidf("its manifest has schema version %d, not 2", m.SchemaVersion)
	case len(m.Layers) == 0 || len(m.Layers) > maxLayers:
		return invalidf("it has %d layers, not 1 to %d", len(m.Layers), maxLayers)
	}
	for _, l := range m.Layers {
		if err := checkDescriptor(l); err != nil {
			return err
		}
		if !strings.Contains(l.MediaType, ".tar") || strings.Contains(l.MediaType, "encrypted") {
			return invalidf("a layer has the media type %.100q, which is not a tar archive", l.MediaType)
		}
	}
	return nil
}

// admit checks an image that comes from a registry or an archive.
func (c contents) admit(limits Settings) error {
	if c.manifest.Annotations[hostSystemKey] != "" {
		return invalid("its manifest has the reserved annotation " + hostSystemKey)
	}
	left := limits.MaxBytes
	for _, l := range c.manifest.Layers {
		if left -= l.Size; left < 0 {
			return tooLarge(limits.MaxBytes, "bytes", "max_bytes")
		}
	}
	return checkConfig(configOf(c.config.Config))
}

// stack returns the indexes of the layers to mount, the top one first. An overlay refuses a
// directory twice, and a repeated layer replaces all of its earlier self.
func (m document) stack() (indexes []int) {
	seen := map[digest.Digest]bool{}
	for i, l := range slices.Backward(m.Layers) {
		if !seen[l.Digest] {
			seen[l.Digest], indexes = true, append(indexes, i)
		}
	}
	return indexes
}

// encode makes the contents of a new image.
func encode(config configDocument, layers []ocispec.Descriptor, hostSystem bool) (c contents, err error) {
	c.config, c.config.RootFS.Type = config, "layers"
	if c.rawConfig, err = json.Marshal(c.config); err != nil {
		return c, err
	}
	c.manifest = document{SchemaVersion: 2, MediaType: ocispec.MediaTypeImageManifest, Layers: layers,
		Config: ocispec.Descriptor{MediaType: ocispec.MediaTypeImageConfig, Digest: digest.FromBytes(c.rawConfig), Size: int64(len(c.rawConfig))}}
	if hostSystem {
		c.manifest.Annotations = map[string]string{hostSystemKey: "true"}
	}
	c.rawManifest, err = json.Marshal(c.manifest)
	return c, err
}
