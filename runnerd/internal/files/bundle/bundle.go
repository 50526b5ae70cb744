// Package bundle stores everything that follows a workspace to another runner as
// one tree, so that one grant, one pull and one pin cover it.
//
//	environments.json  records of the environments
//	extras.json        for a handover, what the directory has beyond its tree
//	head/              the workspace's tree
//	image/, image1/... for the fork of a recipe, its images
//	history/           a history tree of the store
//	revisions/ID/      the prefix of each ready revision
//
// head is also part of history. At a fixed path, a pull can compare it with the
// previous bundle's and skip what did not change.
package bundle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/internal/files/extras"
)

const (
	recordsName   = "environments.json"
	extrasName    = "extras.json"
	headName      = "head"
	historyName   = "history"
	imageName     = "image"
	revisionsName = "revisions"
	maxRecords    = 256 << 20
)

// MaxDepth is the deepest snapshot plus the levels that a bundle adds.
const MaxDepth = 4096 + 3

// Pin names the pin of a workspace's replicated bundle.
func Pin(workspace string) string { return "bundle:" + workspace }

// Bundle is a bundle in a store.
type Bundle struct {
	Store *cas.Store
	Root  cas.Digest
}

// Write stores a bundle. head is zero for a workspace without commits, and has
// only a tree for a fork.
func Write(ctx context.Context, store *cas.Store, head cas.Commit, envs []envmgr.Portable) (cas.Digest, error) {
	text, err := json.Marshal(envs)
	if err != nil {
		return cas.Digest{}, err
	}
	records, err := store.PutFile(ctx, bytes.NewReader(text))
	if err != nil {
		return cas.Digest{}, err
	}
	records.Name = recordsName
	revisions, err := writeRevisions(ctx, store, envs)
	if err != nil {
		return cas.Digest{}, err
	}
	entries := []cas.Entry{records, dir(revisionsName, revisions)}
	if !head.Digest.IsZero() {
		history, err := store.ExportHistory(ctx, head.Digest)
		if err != nil {
			return cas.Digest{}, err
		}
		entries = append(entries, dir(historyName, history))
	}
	if !head.Tree.IsZero() {
		entries = append(entries, dir(headName, head.Tree))
	}
	return put(ctx, store, entries)
}

func writeRevisions(ctx context.Context, store *cas.Store, envs []envmgr.Portable) (cas.Digest, error) {
	var entries []cas.Entry
	for _, p := range envs {
		for _, rev := range p.Revisions {
			if rev.State != envmgr.Ready {
				continue
			}
			tree, err := cas.ParseDigest(rev.Digest)
			if err != nil {
				return cas.Digest{}, fmt.Errorf("revision %s: %w", rev.ID, err)
			}
			entries = append(entries, dir(rev.ID, tree))
		}
	}
	return put(ctx, store, entries)
}

func dir(name string, tree cas.Digest) cas.Entry {
	return cas.Entry{Name: name, Type: cas.TypeDir, Digest: tree}
}

func put(ctx context.Context, store *cas.Store, entries []cas.Entry) (cas.Digest, error) {
	slices.SortFunc(entries, func(a, b cas.Entry) int { return cmp.Compare(a.Name, b.Name) })
	return store.PutDirectory(ctx, &cas.Directory{Entries: entries})
}

// WithImages stores a copy of the bundle that also has images.
func (b Bundle) WithImages(ctx context.Context, images []cas.Digest) (cas.Digest, error) {
	root, err := b.Store.ReadDir(ctx, b.Root)
	if err != nil {
		return cas.Digest{}, err
	}
	entries := append(slices.Clone(root.Entries), dir(imageName, images[0]))
	for i, image := range images[1:] {
		entries = append(entries, dir(fmt.Sprint(imageName, i+1), image))
	}
	return put(ctx, b.Store, entries)
}

// WithExtras stores a copy of the bundle that also has the workspace's extras.
func (b Bundle) WithExtras(ctx context.Context, data []byte) (cas.Digest, error) {
	root, err := b.Store.ReadDir(ctx, b.Root)
	if err != nil {
		return cas.Digest{}, err
	}
	file, err := b.Store.PutFile(ctx, bytes.NewReader(data))
	if err != nil {
		return cas.Digest{}, err
	}
	file.Name = extrasName
	return put(ctx, b.Store, append(slices.Clone(root.Entries), file))
}

// Extras returns the workspace's extras, or nil if the bundle has none.
func (b Bundle) Extras(ctx context.Context) ([]byte, error) {
	root, err := b.Store.ReadDir(ctx, b.Root)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(root.Entries, func(e cas.Entry) bool { return e.Name == extrasName })
	if at < 0 {
		return nil, nil
	}
	f, err := b.Store.OpenFile(ctx, root.Entries[at])
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, extras.MaxEncoded))
}

// Images returns the trees of the bundle's images.
func (b Bundle) Images(ctx context.Context) (images []cas.Digest, _ error) {
	root, err := b.Store.ReadDir(ctx, b.Root)
	if err != nil {
		return nil, err
	}
	for _, e := range root.Entries {
		if strings.HasPrefix(e.Name, imageName) {
			images = append(images, e.Digest)
		}
	}
	return images, nil
}

// History returns the history tree, or cas.ErrNotFound unless it contains the
// commit of that workspace.
func (b Bundle) History(ctx context.Context, workspace string, commit cas.Digest) (cas.Digest, error) {
	x, err := b.Store.Lookup(ctx, b.Root, historyName)
	if err != nil {
		return cas.Digest{}, err
	}
	log, err := b.Store.ReadHistory(ctx, x.Digest, commit)
	if err == nil && log[0].Head != workspace {
		err = fmt.Errorf("commit %s in workspace %s: %w", commit, workspace, cas.ErrNotFound)
	}
	return x.Digest, err
}

// Records returns the records of the environments, unchecked.
func (b Bundle) Records(ctx context.Context) ([]envmgr.Portable, error) {
	x, err := b.Store.Lookup(ctx, b.Root, recordsName)
	if err != nil {
		return nil, err
	}
	f, err := b.Store.OpenFile(ctx, x)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var envs []envmgr.Portable
	if err := json.NewDecoder(io.LimitReader(f, maxRecords)).Decode(&envs); err != nil {
		return nil, fmt.Errorf("read environments of bundle: %w", err)
	}
	return envs, nil
}

// Environments returns the records. They come from another runner, so it checks
// that they are the agent's own and name only trees of this bundle.
func (b Bundle) Environments(ctx context.Context, agent string) ([]envmgr.Portable, error) {
	envs, err := b.Records(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range envs {
		if err := b.check(ctx, agent, p); err != nil {
			return nil, fmt.Errorf("environment %.64q of bundle: %w", p.Environment.ID, err)
		}
	}
	return envs, nil
}

func (b Bundle) check(ctx context.Context, agent string, p envmgr.Portable) error {
	env := p.Environment
	if _, err := ids.Parse(ids.Environment, env.ID); err != nil || env.Agent != agent || env.Shared {
		return errors.New("not a private environment of the workspace's agent")
	}
	hasHead := env.Head == ""
	for _, rev := range p.Revisions {
		if _, err := ids.Parse(ids.Revision, rev.ID); err != nil || rev.Agent != agent || rev.Shared || rev.Environment != env.ID || rev.State == envmgr.Building {
			return fmt.Errorf("%.64q is not a finished revision of it", rev.ID)
		}
		if rev.State != envmgr.Ready {
			continue
		}
		if x, err := b.Store.Lookup(ctx, b.Root, revisionsName+"/"+rev.ID); err != nil || x.Type != cas.TypeDir || x.Digest.String() != rev.Digest {
			return fmt.Errorf("the files of revision %s are missing", rev.ID)
		}
		hasHead = hasHead || rev.ID == env.Head
	}
	if !hasHead {
		return errors.New("its head revision is missing")
	}
	return envmgr.CheckName(env.Name)
}
