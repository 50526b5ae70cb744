package imagestore

import (
	"github.com/opencontainers/go-digest"

	"skerry.internal/internal/layer"
)

// DiskUse is the space that one owner's images take.
type DiskUse struct {
	// Stored is the size of their blobs before compression.
	Stored   int64
	Unpacked layer.Size
}

// DiskUse returns the use of each agent, and that of the registries' images under "". A layer
// counts once for each agent that has it, unless a registry's image has it too. Unfinished
// pulls count as unpacked, because they are outside the CAS.
func (s *Store) DiskUse() map[string]DiskUse {
	unpacked := map[digest.Digest]layer.Size{}
	for _, t := range s.trees.all() {
		sum := unpacked[digest.Digest(t.subject())]
		unpacked[digest.Digest(t.subject())] = layer.Size{Bytes: sum.Bytes + t.Size.Bytes, Inodes: sum.Inodes + t.Size.Inodes}
	}
	type owned struct {
		agent string
		blob  digest.Digest
	}
	sizes := map[owned]int64{}
	for _, img := range s.catalog.all() {
		for d, blob := range img.blobs {
			sizes[owned{img.Agent, d}] = blob.Size
		}
	}
	uses := map[string]DiskUse{}
	for o, size := range sizes {
		if _, public := sizes[owned{"", o.blob}]; public && o.agent != "" {
			continue
		}
		u := uses[o.agent]
		u.Stored += size
		u.Unpacked.Bytes += unpacked[o.blob].Bytes
		u.Unpacked.Inodes += unpacked[o.blob].Inodes
		uses[o.agent] = u
	}
	for _, spool := range s.spools.all() {
		u := uses[""]
		u.Unpacked.Bytes += spool.bytes
		if _, public := sizes[owned{"", spool.digest}]; !public {
			u.Unpacked.Bytes += unpacked[spool.digest].Bytes
			u.Unpacked.Inodes += unpacked[spool.digest].Inodes
		}
		uses[""] = u
	}
	return uses
}
