package cas

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"skerry.internal/cas/internal/chunking"
	"skerry.internal/cas/internal/metadb"
	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

// metaRemains are the readable values of a damaged meta.db, by bucket and key.
type metaRemains map[string]map[string][]byte

func (s *Store) metaPath() string    { return filepath.Join(s.dir, "meta.db") }
func (s *Store) damagedPath() string { return s.metaPath() + ".damaged" }

// openMeta opens meta.db, making it when there are no packs yet. When it is to
// be filled from the packs, it returns what remains of the one before. A
// recovery that a crash interrupted goes on.
func (s *Store) openMeta(packs bool) (remains metaRemains, err error) {
	_, statErr := os.Stat(s.metaPath())
	if errors.Is(statErr, os.ErrNotExist) {
		if packs && !s.cfg.RecoverMeta {
			return nil, ErrMetaLost
		}
		if err := metadb.Create(s.metaPath(), packs); err != nil {
			return nil, fmt.Errorf("meta.db: %w", err)
		}
	}
	s.meta, err = metadb.Open(s.metaPath())
	if metadb.IsDamage(err) && s.cfg.RecoverMeta {
		s.log.Warn("meta.db is damaged and will be rebuilt", "error", err, "kept", s.damagedPath())
		if err = os.Rename(s.metaPath(), s.damagedPath()); err == nil {
			err = metadb.Create(s.metaPath(), true)
		}
		if err == nil {
			s.meta, err = metadb.Open(s.metaPath())
		}
	}
	if err != nil {
		return nil, err
	}
	s.meta.Faults = s.cfg.faults
	err = s.meta.View(func(tx *metadb.Tx) error {
		if tx.Get(metadb.BucketMeta, []byte("recovering")) != nil {
			remains = salvageMeta(s.damagedPath())
		}
		return nil
	})
	return remains, err
}

// salvageMeta reads what is readable of a damaged meta.db. Values may be those
// of an earlier time.
func salvageMeta(path string) metaRemains {
	all := make(metaRemains)
	f, err := os.Open(path)
	if err != nil {
		return all
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return all
	}
	m := metadb.NewFile(f, info.Size())
	m.Tolerate = true
	root, ok := m.AnyRoot()
	if !ok {
		return all
	}
	_ = m.Buckets(root.Page, func(string) {}, func(name string, key, sealed []byte) error {
		if value, ok := metadb.UnsealValue([]byte(name), key, sealed); ok {
			if all[name] == nil {
				all[name] = make(map[string][]byte)
			}
			all[name][string(key)] = bytes.Clone(value)
		}
		return nil
	})
	return all
}

// metaRecovery fills a new meta.db.
type metaRecovery struct {
	store   *Store
	remains metaRemains
	heads   map[string]Head // each head's latest commit
	commits []Commit
}

// recoverMeta rebuilds heads: of the commits in the packs, and of what remains
// of the old meta.db, each head's one with the highest epoch, then sequence.
func (s *Store) recoverMeta(ctx context.Context, remains metaRemains) error {
	r := &metaRecovery{store: s, remains: remains, heads: make(map[string]Head)}
	if err := r.readCommits(ctx); err != nil {
		return err
	}
	r.readRemains()
	if err := s.noteBroken(ctx); err != nil {
		return err
	}
	s.log.Warn("meta.db was lost or damaged; heads were rebuilt", "heads", len(r.heads), "commits", len(r.commits))
	return s.meta.Update(r.write)
}

// readCommits considers the commits that an index knows: of one that it does
// not know the record is still there, but a collection took what it names.
func (r *metaRecovery) readCommits(ctx context.Context) error {
	return r.store.eachMeta(ctx, func(_ packindex.Loc, kind Kind, d Digest, content []byte) {
		if kind != KindCommit || !r.store.index.Has(d.sum) {
			return
		}
		if c, err := parseCommit(content); err == nil {
			c.Digest = d
			r.consider(c)
		}
	})
}

func (r *metaRecovery) consider(c Commit) {
	r.commits = append(r.commits, c)
	r.offer(Head{Name: c.Head, Commit: c.Digest, Tree: c.Tree, Epoch: c.Epoch, Seq: c.Seq, Source: c.Source})
}

func (r *metaRecovery) offer(h Head) {
	was, ok := r.heads[h.Name]
	if !ok || h.Epoch > was.Epoch || h.Epoch == was.Epoch && h.Seq > was.Seq {
		r.heads[h.Name] = h
	}
}

// readRemains considers commits that were in no pack yet, and old heads.
func (r *metaRecovery) readRemains() {
	for key, content := range r.remains[string(metadb.BucketPending)] {
		d, err := DigestFromBytes([]byte(key))
		c, err2 := parseCommit(content)
		if err != nil || err2 != nil || d != DigestOf(content) {
			delete(r.remains[string(metadb.BucketPending)], key)
			continue
		}
		c.Digest = d
		r.consider(c)
	}
	for name, value := range r.remains[string(metadb.BucketHeads)] {
		if h, err := parseHead(name, value); err == nil && r.store.index.Has(h.Commit.sum) {
			r.offer(h)
		}
	}
}

// write stores all that was found, in one transaction.
func (r *metaRecovery) write(tx *metadb.Tx) error {
	var errs []error
	for name, h := range r.heads {
		errs = append(errs, tx.Put(metadb.BucketHeads, []byte(name), h.marshal()))
	}
	for _, bucket := range [][]byte{metadb.BucketFences, metadb.BucketPending} {
		for key, value := range r.remains[string(bucket)] {
			errs = append(errs, tx.Put(bucket, []byte(key), value))
		}
	}
	for _, bucket := range [][]byte{metadb.BucketPins, metadb.BucketLeases} {
		for key, value := range r.remains[string(bucket)] {
			d, err := DigestFromBytes(value[:min(len(value), DigestSize)])
			if err == nil && r.store.index.Has(d.sum) {
				errs = append(errs, tx.Put(bucket, []byte(key), value))
			}
		}
	}
	for _, c := range r.commits {
		_, rides := r.remains[string(metadb.BucketPending)][string(c.Parent.Bytes())]
		there := rides || r.store.index.Has(c.Parent.sum) && !r.store.isDamaged(c.Parent)
		if !c.Parent.IsZero() && !there { // it was collected
			errs = append(errs, tx.Put(metadb.BucketShallow, c.Digest.Bytes(), []byte{1}))
		}
	}
	for d, l := range r.store.damaged.all {
		errs = append(errs, tx.Put(metadb.BucketDamaged, d.Bytes(), append(metadb.LEBytes(l.Pack), metadb.LEBytes(uint64(l.Off))...)))
	}
	pos, _ := r.store.writer.Clean() // all of it was scanned and synced
	errs = append(errs, metadb.MarkDurable(tx, pos))
	return errors.Join(append(errs, tx.Del(metadb.BucketMeta, []byte("recovering")))...)
}

// noteBroken finds directories, chunk lists and commits that name what is not there:
// with meta.db went the knowledge of which records a collection had removed.
// They count as damaged, so that nobody relies on them and the same content
// takes their place.
func (s *Store) noteBroken(ctx context.Context) error {
	for {
		found := 0
		err := s.eachMeta(ctx, func(l packindex.Loc, kind Kind, d Digest, content []byte) {
			if !s.isDamaged(d) && !s.namesAreThere(kind, content) {
				if now, ok := s.index.Find(d.sum); ok && now == l {
					s.damaged.all[d] = l
					found++
				}
			}
		})
		if err != nil || found == 0 {
			return err
		}
		s.log.Warn("directories that were collected in part are set aside", "objects", found)
	}
}

func (s *Store) namesAreThere(kind Kind, content []byte) bool {
	there := func(d Digest) bool { return s.index.Has(d.sum) && !s.isDamaged(d) }
	switch kind {
	case KindDirectory:
		dir, err := parseDirectory(content)
		if err != nil {
			return true // reading it fails by itself
		}
		for i := range dir.Entries {
			x := &dir.Entries[i]
			switch {
			case x.Type == TypeFile && !x.Chunks.IsZero():
				if !there(x.Chunks) {
					return false
				}
			case x.Type == TypeDir, x.Type == TypeFile && x.Size > 0:
				if !there(x.Digest) {
					return false
				}
			}
		}
	case KindChunkList:
		list, err := chunking.ParseList(content)
		if err != nil {
			return true
		}
		for _, c := range list.Chunks {
			if !there(Digest{c.Digest}) {
				return false
			}
		}
	case KindCommit:
		c, err := parseCommit(content)
		return err != nil || there(c.Tree)
	}
	return true
}

// eachMeta calls fn for the good records that were written as anything but a
// blob.
func (s *Store) eachMeta(ctx context.Context, fn func(l packindex.Loc, kind Kind, d Digest, content []byte)) error {
	return s.scanPacks(ctx, func(seq uint64, sc *packfile.Scanner) error {
		return sc.ScanAll(func(rec packfile.Scanned) error {
			if rec.Header.Kind != object.Kind(KindBlob) {
				if content, err := rec.Header.Open(rec.Payload); err == nil {
					fn(rec.Loc(seq), Kind(rec.Header.Kind), Digest{rec.Header.Digest}, content)
				}
			}
			return ctx.Err()
		}, func(d *packfile.Damage) { s.warnDamage(seq, d) })
	})
}
