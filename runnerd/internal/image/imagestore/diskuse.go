package imagestore

import (
	"github.com/opencontainers/go-digest"

	"skerry.internal/internal/linux/layer"
)

// DiskUse is the space that one owner's images take.
type DiskUse struct {
	// Stored is the size of their blobs.
	Stored   int64
	Unpacked layer.Size
}

// DiskUse returns the use of each agent, and that of the registries' images under "". A layer
// counts once for each agent that has it, unless a registry's image has it too. Unfinished
// pulls count as unpacked, because they are outside the CAS. Only the registries' images
// count less for the files that they share: what an agent is charged must not depend on other agents.
func (s *Store) DiskUse() map[string]DiskUse {
	full, shared := bySubject(s.trees.all()), bySubject(s.trees.apportioned())
	type owned struct {
		agent string
		blob  digest.Digest
	}
	sizes := map[owned]int64{}
	for _, img := range s.catalog.all() {
		for d, b := range img.blobs {
			sizes[owned{img.Agent, d}] = b.charge()
			if img.Agent == "" {
				sizes[owned{"", d}] = s.evictor.footprint(b)
			}
		}
	}
	uses := map[string]DiskUse{}
	for o, size := range sizes {
		if _, public := sizes[owned{"", o.blob}]; public && o.agent != "" {
			continue
		}
		u, unpacked := uses[o.agent], full
		if o.agent == "" {
			unpacked = shared
		}
		u.Stored += size
		u.Unpacked.Bytes += unpacked[o.blob].Bytes
		u.Unpacked.Inodes += unpacked[o.blob].Inodes
		uses[o.agent] = u
	}
	for _, spool := range s.spools.all() {
		u := uses[""]
		u.Unpacked.Bytes += spool.bytes
		if _, public := sizes[owned{"", spool.digest}]; !public {
			u.Unpacked.Bytes += shared[spool.digest].Bytes
			u.Unpacked.Inodes += shared[spool.digest].Inodes
		}
		uses[""] = u
	}
	return uses
}

func bySubject(trees map[string]tree) map[digest.Digest]layer.Size {
	sizes := map[digest.Digest]layer.Size{}
	for _, t := range trees {
		sum := sizes[digest.Digest(t.subject())]
		sizes[digest.Digest(t.subject())] = layer.Size{Bytes: sum.Bytes + t.Size.Bytes, Inodes: sum.Inodes + t.Size.Inodes}
	}
	return sizes
}
