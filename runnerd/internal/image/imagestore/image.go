package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// An image's tree has its blobs and its record.
const (
	pinPrefix  = "image:"
	recordName = "record.json"
)

// record is what a runner knows of an image besides its blobs.
type record struct {
	Manifest digest.Digest `json:"manifest"`
	// Agent is empty for an image from a registry.
	Agent    string    `json:"agent,omitempty"`
	Parent   string    `json:"parent,omitempty"`
	OwnBytes int64     `json:"ownBytes"`
	Created  time.Time `json:"created"`
	// Used is the last use when the record was written.
	Used time.Time `json:"used"`
	// Names are keyed by their normalized form.
	Names map[string]name `json:"names,omitempty"`
	// Deleted hides an image that an instance still uses.
	Deleted bool `json:"deleted,omitempty"`
	// SoleUser is the userKey of the agent that pulled the image, until another agent pulls or uses it.
	SoleUser string `json:"soleUser,omitempty"`
	// Loan is nil unless the image is incomplete.
	Loan *loanRecord `json:"loan,omitempty"`
}

type name struct {
	Text  string    `json:"text"`
	Given time.Time `json:"given"`
	// Cache: the name does not keep the image from eviction.
	Cache bool `json:"cache,omitempty"`
	// Variants are the architectures for which the registry had the name. Earlier versions did not store them.
	Variants []string `json:"variants,omitempty"`
}

// image is one owner's copy of an image. Only used changes after it is in the catalog.
type image struct {
	record
	id   string
	tree cas.Digest
	// blobs has the manifest, the configuration and the layers.
	blobs map[digest.Digest]blob
	// layers are to be mounted, the top one first.
	layers []digest.Digest
	// fixed has the fields of the API's message that follow from the blobs.
	fixed *skerryv1.Image
	used  *use
}

// use is the time of an image's last use, in Unix nanoseconds. The usageLog stores it.
type use struct {
	atomic.Int64
	// id is random. An agent's tag of a registry's image shares that image's use, and so its id.
	id uint64
	// ended: a holder has released the image since it was stored.
	ended atomic.Bool
	// discarded is set if the image was released, or is a build step of a deleted one, and nobody has wanted it since.
	discarded atomic.Bool
	// shared is set if the record's SoleUser is out of date.
	shared atomic.Bool
}

func newImage(c contents, blobs map[digest.Digest]blob, r record) (*image, error) {
	r.Manifest = digest.FromBytes(c.rawManifest)
	img := &image{record: r, id: string(r.Manifest), blobs: map[digest.Digest]blob{}, used: &use{id: rand.Uint64()}}
	img.used.Store(r.Used.UnixNano())
	img.fixed = &skerryv1.Image{Id: img.id, Architecture: c.config.Architecture, Config: configOf(c.config.Config), HostSystem: c.manifest.Annotations[hostSystemKey] != ""}
	for _, i := range c.manifest.stack() {
		d := c.manifest.Layers[i].Digest
		img.layers, img.fixed.SizeBytes = append(img.layers, d), img.fixed.SizeBytes+uint64(blobs[d].size)
	}
	for _, d := range append([]digest.Digest{r.Manifest, c.manifest.Config.Digest}, img.layers...) {
		b, ok := blobs[d]
		if !ok {
			return nil, invalidf("the blob %s is missing", d)
		}
		img.blobs[d] = b
	}
	for _, l := range c.layerList() {
		b := img.blobs[l.Digest]
		if err := checkDescriptor(ocispec.Descriptor{Digest: l.DiffID}); err != nil && b.isTree() {
			return nil, err
		}
		b.diffID = l.DiffID
		img.blobs[l.Digest] = b
	}
	if r.Parent == "" {
		img.OwnBytes = int64(img.fixed.SizeBytes)
	}
	return img, nil
}

// putImage stores the documents of an image whose layers are in blobs. The caller keeps a
// session open until the image is in the catalog.
func putImage(ctx context.Context, store *cas.Store, c contents, blobs map[digest.Digest]blob, r record) (*image, error) {
	blobs = maps.Clone(blobs)
	if err := putDocuments(ctx, store, blobs, c.rawManifest, c.rawConfig); err != nil {
		return nil, err
	}
	r.Created = time.Now()
	r.Used = r.Created
	return newImage(c, blobs, r)
}

func putDocuments(ctx context.Context, store *cas.Store, blobs map[digest.Digest]blob, documents ...[]byte) error {
	for _, raw := range documents {
		file, err := store.PutFile(ctx, bytes.NewReader(raw))
		if err != nil {
			return err
		}
		b := fileBlob(file)
		blobs[b.digest] = b
	}
	return nil
}

func (img *image) pin() string { return pinPrefix + img.Manifest.Encoded() + ":" + img.Agent }

// save pins the image's tree with its current record.
func (img *image) save(ctx context.Context, store *cas.Store) error {
	session, err := store.NewSession(ctx)
	if err != nil {
		return err
	}
	defer session.End()
	if err := img.putTree(ctx, store); err != nil {
		return err
	}
	return store.Pin(ctx, img.pin(), img.tree)
}

func (img *image) putTree(ctx context.Context, store *cas.Store) error {
	img.Used, img.SoleUser = img.lastUsed(), img.soleUser()
	data, err := json.Marshal(img.record)
	if err != nil {
		return err
	}
	last, err := store.PutFile(ctx, bytes.NewReader(data))
	if err != nil {
		return err
	}
	dir := &cas.Directory{Root: true}
	for _, d := range slices.Sorted(maps.Keys(img.blobs)) {
		if b := img.blobs[d]; img.Loan == nil || !b.absent() {
			dir.Entries = append(dir.Entries, b.inImage())
		}
	}
	if img.Loan != nil && !img.Loan.index.Digest.IsZero() { // the tree of CommitPartial has none
		index := img.Loan.index
		index.Name, index.Mode = indexName, 0o444
		dir.Entries = append(dir.Entries, index)
	}
	last.Name, last.Mode = recordName, 0o444
	dir.Entries = append(dir.Entries, last)
	img.tree, err = store.PutDirectory(ctx, dir)
	return err
}

// readImage reads an image's tree, which may come from another runner.
func readImage(ctx context.Context, store *cas.Store, tree cas.Digest) (*image, error) {
	dir, err := store.ReadDir(ctx, tree)
	if err != nil {
		return nil, err
	}
	var r record
	blobs := map[digest.Digest]blob{}
	for _, e := range dir.Entries {
		if e.Name != recordName {
			b, err := blobOf(e)
			if err != nil {
				return nil, err
			}
			blobs[b.digest] = b
			continue
		}
		data, err := readBlob(ctx, store, e, "record")
		if err != nil {
			return nil, err
		}
		if err := decode(data, "record", &r); err != nil {
			return nil, err
		}
	}
	if i := slices.IndexFunc(dir.Entries, func(e cas.Entry) bool { return e.Name == indexName }); i >= 0 && r.Loan != nil {
		r.Loan.index = dir.Entries[i]
	}
	img, err := assemble(ctx, store, blobs, r)
	if err == nil {
		img.tree = tree
	}
	return img, err
}

// assemble makes an image of its record and its stored blobs.
func assemble(ctx context.Context, store *cas.Store, blobs map[digest.Digest]blob, r record) (*image, error) {
	if r.Loan != nil {
		if err := r.Loan.addLayers(blobs); err != nil {
			return nil, err
		}
	}
	c, err := readContents(ctx, store, blobs, r.Manifest)
	if err != nil {
		return nil, err
	}
	return newImage(c, blobs, r)
}

func readContents(ctx context.Context, store *cas.Store, blobs map[digest.Digest]blob, manifest digest.Digest) (contents, error) {
	fetch := blobFetcher(ctx, store, blobs)
	raw, err := fetch.verified(ocispec.Descriptor{Digest: manifest}, "manifest")
	if err != nil {
		return contents{}, err
	}
	return resolve(raw, fetch)
}

// blobFetcher reads only blobs, never another object of the store that has the same digest.
func blobFetcher(ctx context.Context, store *cas.Store, blobs map[digest.Digest]blob) fetcher {
	return func(d ocispec.Descriptor, what string) ([]byte, error) {
		b, ok := blobs[d.Digest]
		if !ok {
			return nil, invalidf("its %s %s is missing", what, d.Digest)
		}
		return readBlob(ctx, store, b.entry, what)
	}
}

func readBlob(ctx context.Context, store *cas.Store, entry cas.Entry, what string) ([]byte, error) {
	file, err := store.OpenFile(ctx, entry)
	if err != nil {
		return nil, fmt.Errorf("open the %s: %w", what, err)
	}
	defer file.Close()
	return readDocument(file, what)
}

func (img *image) lastUsed() time.Time { return time.Unix(0, img.used.Load()) }

func (img *image) touch() { img.used.Store(time.Now().UnixNano()) }

// edited returns a copy whose record can be changed.
func (img *image) edited() *image {
	next := *img
	next.Names = map[string]name{}
	maps.Copy(next.Names, img.Names)
	return &next
}

// evictable is false for a complete image that an agent has named.
func (img *image) evictable() bool {
	return img.Agent == "" || img.Loan != nil || !slices.ContainsFunc(slices.Collect(maps.Values(img.Names)), func(n name) bool { return !n.Cache })
}

func (img *image) stored() *skerryv1.StoredImage {
	m := proto.CloneOf(img.fixed)
	m.Agent, m.Parent, m.OwnBytes = img.Agent, img.Parent, uint64(img.OwnBytes)
	m.Created, m.LastUsed = timestamppb.New(img.Created), timestamppb.New(img.lastUsed())
	out := &skerryv1.StoredImage{Image: m, Tree: img.tree.String(), LayerTrees: img.hasTrees()}
	if img.Loan != nil {
		out.Tree = ""
	}
	for _, n := range slices.SortedFunc(maps.Values(img.Names), func(a, b name) int { return strings.Compare(a.Text, b.Text) }) {
		m.Names, out.Named = append(m.Names, n.Text), append(out.Named, timestamppb.New(n.Given))
	}
	return out
}

func (img *image) message() *skerryv1.Image { return img.stored().GetImage() }

// names returns the names of a new image: r, or none if that is empty.
func (r ref) names(cache bool) map[string]name {
	if r.named == nil {
		return nil
	}
	return map[string]name{r.named.String(): {Text: r.text, Given: time.Now(), Cache: cache}}
}
