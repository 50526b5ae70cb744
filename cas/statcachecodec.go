package cas

import (
	"fmt"

	"skerry.internal/cas/internal/object"
)

const statCacheVersion = 2

func encodeStatCache(uuid [16]byte, key string, root *dirNode) []byte {
	e := &object.Encoder{B: make([]byte, 0, 256+160*root.totals.nodes)}
	e.B = append(e.B, 'S', 'K', 'S', statCacheVersion)
	e.B = append(e.B, uuid[:]...)
	e.Str(key)
	encodeDirNode(e, root)
	return object.AppendChecksum(e.B)
}

func decodeStatCache(b []byte, uuid [16]byte, key string) (*dirNode, error) {
	body, ok := object.CutChecksum(b)
	if !ok {
		return nil, fmt.Errorf("stat cache checksum: %w", ErrCorrupt)
	}
	d := &object.Decoder{B: body}
	d.Magic('S', statCacheVersion, "stat cache")
	if got := d.Take(16, "uuid"); d.Err == nil && [16]byte(got) != uuid {
		return nil, fmt.Errorf("stat cache of another store: %w", ErrInvalid)
	}
	if got := d.Str(1<<20, "key"); d.Err == nil && got != key {
		return nil, fmt.Errorf("stat cache of key %.100q: %w", got, ErrInvalid)
	}
	root := decodeDirNode(d, 0)
	return root, d.End("stat cache")
}

func encodeStatID(e *object.Encoder, id *statID) {
	e.Uvarint(id.dev)
	e.Uvarint(id.ino)
	e.Varint(id.size)
	e.Stamp(id.mtime)
	e.Stamp(id.ctime)
	e.Uvarint(uint64(id.mode))
	e.Uvarint(uint64(id.nlink))
}

func decodeStatID(d *object.Decoder) statID {
	return statID{dev: d.Uvarint("dev"), ino: d.Uvarint("ino"), size: d.Varint("size"),
		mtime: d.Stamp("mtime"), ctime: d.Stamp("ctime"),
		mode: uint32(d.UpTo(1<<32-1, "mode")), nlink: uint32(d.UpTo(1<<32-1, "nlink"))}
}

func encodeAttrs(e *object.Encoder, a *attrs) {
	e.U8(byte(a.loss()))
	e.Flag(len(a.xattrs()) > 0)
	if len(a.xattrs()) > 0 {
		encodeXattrs(e, a.list)
	}
}

func decodeAttrs(d *object.Decoder) *attrs {
	a := attrs{lost: XattrLoss(d.U8("attributes lost"))}
	if d.U8("attributes") != 0 {
		a.list = decodeXattrs(d)
	}
	if a.lost == 0 && a.list == nil {
		return nil
	}
	return &a
}

func encodeDirNode(e *object.Encoder, n *dirNode) {
	encodeStatID(e, &n.id)
	e.Flag(n.racy)
	e.Digest(n.digest.sum)
	encodeAttrs(e, n.attrs)
	entries := n.list()
	e.Uvarint(uint64(len(entries)))
	for i := range entries {
		encodeNode(e, &entries[i])
	}
}

func encodeNode(e *object.Encoder, n *node) {
	e.Str(n.name)
	encodeStatID(e, &n.id)
	e.Flag(n.racy)
	e.U8(byte(n.skip))
	switch {
	case n.skip != 0:
	case n.dir != nil:
		encodeDirNode(e, n.dir)
	case n.id.isSymlink():
		e.Str(n.target)
	default:
		x := n.entry()
		x.encodeFile(e)
		encodeAttrs(e, n.attrs)
	}
}

func decodeDirNode(d *object.Decoder, depth int) *dirNode {
	n := &dirNode{id: decodeStatID(d), racy: d.U8("racy") != 0, digest: Digest{d.Digest("digest")}, attrs: decodeAttrs(d)}
	if depth > maxDepth {
		d.Fail("depth")
	}
	count := d.Count(10, "entries")
	n.entries = make([]node, 0, min(count, 4096))
	for i := 0; i < count && d.Err == nil; i++ {
		n.entries = append(n.entries, decodeNode(d, depth))
		last := &n.entries[len(n.entries)-1]
		n.totals.count(last)
		if last.dir != nil {
			n.totals.add(&last.dir.totals)
		}
	}
	return n
}

func decodeNode(d *object.Decoder, depth int) node {
	n := node{name: d.Str(maxName, "name"), id: decodeStatID(d), racy: d.U8("racy") != 0, skip: SkipReason(d.U8("skip"))}
	switch {
	case n.skip != 0:
	case n.id.isDir():
		n.dir = decodeDirNode(d, depth+1)
	case n.id.isSymlink():
		n.target = d.Str(maxTarget, "target")
	default:
		var x Entry
		decodeFile(d, &x)
		n.digest, n.group, n.attrs = x.Digest, x.LinkGroup, decodeAttrs(d)
		if !x.Chunks.IsZero() || x.Sparse || x.Unstable {
			n.file = &fileExtra{chunks: x.Chunks, sparse: x.Sparse, extents: x.Extents, unstable: x.Unstable}
		}
	}
	return n
}
