package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"skerry.internal/cas"
)

// maxOfferBytes limits what one OfferObjects reads.
const maxOfferBytes = 256 << 20

// OfferObjects lets a receiver fetch single objects, to repair its own. It returns
// those of the wanted ones that it has verified, with their sizes, and a root to sign a
// grant for. That root reaches nothing else and expires like any idle one.
func (s *Server) OfferObjects(ctx context.Context, wanted []cas.Ref) (root cas.Digest, offered []cas.Ref, err error) {
	session, err := s.store.NewSession(ctx)
	if err != nil {
		return root, nil, err
	}
	r := &reach{root: cas.DigestOf([]byte(rand.Text())), store: s.store, session: session, most: s.cfg.Limits.Objects, keys: newKeySet(), whole: true}
	for total := 0; len(wanted) > 0 && total < maxOfferBytes; wanted = wanted[1:] {
		ref := wanted[0]
		if _, ok := session.Has(ref.Digest, cas.KindBlob); !ok {
			continue
		}
		content, err := s.store.GetBytes(ctx, ref.Digest)
		if errors.Is(err, cas.ErrCorrupt) {
			continue
		}
		if err != nil {
			session.End()
			return root, nil, err
		}
		if r.keys.add(cas.KindBlob, ref.Digest) { // as a blob, it leads to no other object
			total += len(content)
			offered = append(offered, cas.Ref{Kind: ref.Kind, Digest: ref.Digest, Size: int64(len(content))})
		}
	}
	if len(offered) == 0 || !s.reaches.add(r) {
		session.End()
		return root, nil, nil
	}
	return r.root, offered, nil
}

// add remembers a reach as if a pull had just used it, unless the server is closed.
func (c *reaches) add(r *reach) bool {
	c.mu.Lock()
	open := !c.closed
	if open {
		c.makeRoom()
		c.roots[r.root], r.users = r, 1
	}
	c.mu.Unlock()
	if open {
		c.release(r)
	}
	return open
}

// PullObjects durably stores objects that a source has offered, in place of damaged or
// missing ones. It does not follow their references, and nothing new keeps them.
func PullObjects(ctx context.Context, store *cas.Store, source Source, offered []cas.Ref, o PullOptions) (Result, error) {
	session, err := store.NewSession(ctx)
	if err != nil {
		return Result{}, err
	}
	defer session.End()
	p := &puller{store: store, session: session, source: source, opt: o.withDefaults()}
	for batch := range slices.Chunk(offered, MaxBatch) {
		if err = p.fetchObjects(ctx, batch); err != nil {
			break
		}
	}
	if err = errors.Join(err, store.Sync(ctx)); err != nil {
		err = fmt.Errorf("pull objects: %w", err)
	}
	return Result{Bytes: p.bytes}, err
}

func (p *puller) fetchObjects(ctx context.Context, refs []cas.Ref) (err error) {
	kinds := make(map[cas.Digest]cas.Kind, len(refs))
	var blobs []cas.Ref
	for _, r := range refs {
		if r.Size > p.opt.MaxMetadata {
			return p.broken("it offers %s with %d bytes", r.Digest, r.Size)
		}
		kinds[r.Digest] = r.Kind
		blobs = append(blobs, cas.Ref{Kind: cas.KindBlob, Digest: r.Digest, Size: r.Size})
	}
	for len(blobs) > 0 && err == nil {
		blobs, err = p.fetch(ctx, blobs, func(a arrival) error {
			_, err := p.session.PutRecord(ctx, kinds[a.ref.Digest], a.header, a.payload())
			return err
		})
	}
	return err
}
