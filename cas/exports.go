package cas

import (
	"skerry.internal/cas/internal/chunking"
	"skerry.internal/cas/internal/metadb"
	"skerry.internal/cas/internal/object"
)

type (
	// Digest is the SHA-256 of an object. It is comparable; the zero value names nothing.
	Digest = object.Digest
	// CorruptError locates a damaged object. It matches ErrCorrupt.
	CorruptError = object.CorruptError
	// LimitError names an exceeded limit. It matches ErrLimit.
	LimitError = object.LimitError
	// FencedError reports a stale epoch. It matches ErrFenced.
	FencedError = object.FencedError
	// ConflictError reports that a head has moved. It matches ErrConflict.
	ConflictError = object.ConflictError
	// VersionError reports an unknown format version. It matches ErrVersion.
	VersionError = object.VersionError
	// LackError names a needed object that is missing. It matches ErrCorrupt.
	LackError = object.LackError
	// Extent is a range of a sparse file that has data.
	Extent = chunking.Extent
	// MetaError locates damage in meta.db. It matches ErrCorrupt.
	MetaError = metadb.MetaError
	// Kind is the type of an object.
	Kind = object.Kind
)

// Constants of the format.
const (
	AverageChunk  = chunking.AverageChunk
	ChunkedFrom   = chunking.ChunkedFrom
	DigestSize    = object.DigestSize
	KindBlob      = object.KindBlob
	KindChunkList = object.KindChunkList
	KindDirectory = object.KindDirectory
	KindCommit    = object.KindCommit
)

// Errors to test for with errors.Is.
var (
	ErrNotFound = object.ErrNotFound
	ErrExist    = object.ErrExist
	ErrCorrupt  = object.ErrCorrupt
	ErrFenced   = object.ErrFenced
	ErrConflict = object.ErrConflict
	ErrLocked   = object.ErrLocked
	ErrVersion  = object.ErrVersion
	ErrOutside  = object.ErrOutside
	ErrLoop     = object.ErrLoop
	ErrNotDir   = object.ErrNotDir
	ErrInvalid  = object.ErrInvalid
	ErrLimit    = object.ErrLimit
	ErrClosed   = object.ErrClosed
	ErrFailed   = object.ErrFailed
	ErrMetaLost = object.ErrMetaLost
)

// DigestOf returns the digest of content.
func DigestOf(content []byte) Digest { return object.DigestOf(content) }

// DigestFromBytes converts DigestSize raw bytes.
func DigestFromBytes(raw []byte) (Digest, error) { return object.DigestFromBytes(raw) }

// ParseDigest parses "sha256:" followed by 64 hexadecimal digits.
func ParseDigest(s string) (Digest, error) { return object.ParseDigest(s) }
