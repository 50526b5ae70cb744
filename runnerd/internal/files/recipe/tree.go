package recipe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/artifacts"
)

const (
	documentName    = "0"
	recordsName     = "environment.json"
	inputName       = "input"
	environmentName = "environment"
	imageName       = "image"
	maxDocument     = 64 << 20
)

// Contents are the parts of a recipe. Those that it lacks are zero.
type Contents struct {
	Recipe *skerryv1.Recipe
	Input  cas.Digest
	// Environment has one revision, which is its head.
	Environment *envmgr.Portable
	Image       cas.Digest
	// Chain is set in a new recipe that has one. OpenChain reads that of a stored recipe, from stored.
	Chain  *Chain
	stored []cas.Entry
}

// files lists the trees of the recipe.
func (c Contents) files() ([]cas.Entry, error) {
	var prefix cas.Digest
	if c.Environment != nil {
		var err error
		if prefix, err = cas.ParseDigest(c.Environment.Revisions[0].Digest); err != nil {
			return nil, err
		}
	}
	entries := []cas.Entry{
		{Name: environmentName, Type: cas.TypeDir, Digest: prefix},
		{Name: imageName, Type: cas.TypeDir, Digest: c.Image},
		{Name: inputName, Type: cas.TypeDir, Digest: c.Input},
	}
	return slices.DeleteFunc(entries, func(e cas.Entry) bool { return e.Digest.IsZero() }), nil
}

// putFiles stores a tree of the recipe's files, without its documents.
func (c Contents) putFiles(ctx context.Context, store *cas.Store) (cas.Digest, error) {
	entries, err := c.files()
	if err != nil {
		return cas.Digest{}, err
	}
	return store.PutDirectory(ctx, &cas.Directory{Entries: entries})
}

func (c Contents) put(ctx context.Context, store *cas.Store) (cas.Digest, error) {
	entries, err := c.files()
	if err != nil {
		return cas.Digest{}, err
	}
	recipe, err := protojson.Marshal(c.Recipe)
	if err != nil {
		return cas.Digest{}, err
	}
	records, err := json.Marshal(c.Environment)
	if err != nil {
		return cas.Digest{}, err
	}
	texts, err := putTexts(ctx, store, map[string][]byte{documentName: recipe, recordsName: records})
	if err != nil {
		return cas.Digest{}, err
	}
	var chain []cas.Entry
	if c.Chain != nil {
		if chain, err = c.Chain.put(ctx, store); err != nil {
			return cas.Digest{}, err
		}
	}
	return putEntries(ctx, store, slices.Concat(entries, texts, chain))
}

func putEntries(ctx context.Context, store *cas.Store, entries []cas.Entry) (cas.Digest, error) {
	slices.SortFunc(entries, func(a, b cas.Entry) int { return cmp.Compare(a.Name, b.Name) })
	return store.PutDirectory(ctx, &cas.Directory{Entries: entries})
}

// Open reads a recipe that this runner keeps. It returns cas.ErrNotFound for any other.
func Open(ctx context.Context, store *cas.Store, id string) (Contents, error) {
	pin, err := artifacts.Pin(id)
	if err != nil {
		return Contents{}, err
	}
	tree, err := store.PinnedTree(ctx, pin)
	if err != nil {
		return Contents{}, err
	}
	dir, err := store.ReadDir(ctx, tree)
	if err != nil {
		return Contents{}, err
	}
	c := Contents{Recipe: &skerryv1.Recipe{}, stored: dir.Entries}
	for _, e := range dir.Entries {
		if err := c.read(ctx, store, e); err != nil {
			return Contents{}, fmt.Errorf("read %s of recipe %s: %w", e.Name, id, err)
		}
	}
	return c, nil
}

func (c *Contents) read(ctx context.Context, store *cas.Store, e cas.Entry) error {
	switch e.Name {
	case inputName:
		c.Input = e.Digest
	case imageName:
		c.Image = e.Digest
	case documentName:
		text, err := readFile(ctx, store, e)
		if err != nil {
			return err
		}
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, c.Recipe)
	case recordsName:
		text, err := readFile(ctx, store, e)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(text, &c.Environment); err != nil {
			return err
		}
		if c.Environment != nil && len(c.Environment.Revisions) != 1 {
			return errors.New("it does not have one revision")
		}
	}
	return nil
}

func readFile(ctx context.Context, store *cas.Store, e cas.Entry) ([]byte, error) {
	f, err := store.OpenFile(ctx, e)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return io.ReadAll(io.LimitReader(f, maxDocument))
}
