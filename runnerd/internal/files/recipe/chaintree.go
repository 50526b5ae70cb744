package recipe

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// ChainName is the entry of a recipe's tree that has its encoded skerry.v1.Chain.
	ChainName        = "chain"
	chainRecordsName = "revisions.json"
	snapshotsName    = "snapshots"
	revisionsName    = "revisions"
	imagesName       = "images"
)

// Chain is a recipe's steps, with what their commands need.
type Chain struct {
	Document *skerryv1.Chain
	// Environments have one revision each, which is their head.
	Environments []envmgr.Portable
	Images       []cas.Digest
}

// add adds the environment and image of one command.
func (c *Chain) add(run Contents) {
	same := func(p envmgr.Portable) bool { return p.Environment.Head == run.Environment.Environment.Head }
	if run.Environment != nil && !slices.ContainsFunc(c.Environments, same) {
		c.Environments = append(c.Environments, *run.Environment)
	}
	if !run.Image.IsZero() && !slices.Contains(c.Images, run.Image) {
		c.Images = append(c.Images, run.Image)
	}
}

// trees lists the chain's trees by the directory that has them. Snapshots are newest first.
func (c *Chain) trees() (map[string][]cas.Digest, error) {
	out := map[string][]cas.Digest{imagesName: c.Images}
	var errs error
	add := func(dir, digest string) {
		if digest != "" {
			tree, err := cas.ParseDigest(digest)
			out[dir], errs = append(out[dir], tree), errors.Join(errs, err)
		}
	}
	for _, step := range slices.Backward(c.Document.GetSteps()) {
		add(snapshotsName, step.GetAfter())
		add(snapshotsName, step.GetBefore())
	}
	for _, p := range c.Environments {
		add(revisionsName, p.Revisions[0].Digest)
	}
	return out, errs
}

// put stores the chain, and returns its entries of the recipe's tree.
func (c *Chain) put(ctx context.Context, store *cas.Store) (entries []cas.Entry, _ error) {
	trees, err := c.trees()
	if err != nil {
		return nil, err
	}
	session, err := store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	defer session.End()
	for name, list := range trees {
		byName := map[string]cas.Entry{}
		for _, tree := range list {
			// One session checks each shared directory once. PutDirectory would walk every snapshot by itself.
			if _, err := session.Complete(ctx, cas.KindDirectory, tree); err != nil {
				return nil, err
			}
			byName[tree.Hex()] = cas.Entry{Name: tree.Hex(), Type: cas.TypeDir, Digest: tree}
		}
		dir, err := putEntries(ctx, store, slices.Collect(maps.Values(byName)))
		if err != nil {
			return nil, err
		}
		entries = append(entries, cas.Entry{Name: name, Type: cas.TypeDir, Digest: dir})
	}
	document, errDocument := proto.Marshal(c.Document)
	records, errRecords := json.Marshal(c.Environments)
	if err := errors.Join(errDocument, errRecords); err != nil {
		return nil, err
	}
	files, err := putTexts(ctx, store, map[string][]byte{ChainName: document, chainRecordsName: records})
	return append(entries, files...), err
}

func putTexts(ctx context.Context, store *cas.Store, texts map[string][]byte) (entries []cas.Entry, _ error) {
	for name, text := range texts {
		file, err := store.PutFile(ctx, bytes.NewReader(text))
		if err != nil {
			return nil, err
		}
		file.Name = name
		entries = append(entries, file)
	}
	return entries, nil
}

// OpenChain reads the chain of a recipe that Open returned. A recipe without one has no steps.
func (c Contents) OpenChain(ctx context.Context, store *cas.Store) (*Chain, error) {
	out := &Chain{Document: &skerryv1.Chain{}}
	for _, e := range c.stored {
		if err := out.read(ctx, store, e); err != nil {
			return nil, fmt.Errorf("read %s of a recipe: %w", e.Name, err)
		}
	}
	if slices.ContainsFunc(out.Environments, func(p envmgr.Portable) bool { return len(p.Revisions) != 1 }) {
		return nil, errors.New("an environment of a recipe does not have one revision")
	}
	return out, nil
}

func (c *Chain) read(ctx context.Context, store *cas.Store, e cas.Entry) error {
	switch e.Name {
	case ChainName:
		text, err := readFile(ctx, store, e)
		return errors.Join(err, proto.Unmarshal(text, c.Document))
	case chainRecordsName:
		text, err := readFile(ctx, store, e)
		return errors.Join(err, json.Unmarshal(text, &c.Environments))
	case imagesName:
		dir, err := store.ReadDir(ctx, e.Digest)
		if err != nil {
			return err
		}
		for _, image := range dir.Entries {
			c.Images = append(c.Images, image.Digest)
		}
	}
	return nil
}

// Snapshot returns a tree that a step names, from the tree of its recipe. The recipe may come from
// another runner, so a digest that it does not contain is refused.
func Snapshot(ctx context.Context, store *cas.Store, recipe cas.Digest, digest string) (cas.Digest, error) {
	if digest == "" {
		return cas.Digest{}, nil
	}
	tree, err := cas.ParseDigest(digest)
	if err != nil {
		return tree, err
	}
	e, err := lookup(ctx, store, recipe, snapshotsName+"/"+tree.Hex())
	switch {
	case err != nil:
		return cas.Digest{}, err
	case e == nil:
		return cas.Digest{}, problem.Missing("artifact", "the recipe lacks the files of a step")
	}
	return e.Digest, nil
}
