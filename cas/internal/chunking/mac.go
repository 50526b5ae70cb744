package chunking

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"sync"

	"skerry.internal/cas/internal/object"
)

// MAC tells, with the store's own key, whether bytes are those of a
// chunk read before. It covers the chunk and the byte behind it (if there is
// one), since that byte decides where the chunk ends.
type MAC [16]byte

const (
	MACKeySize  = 16
	SealKeySize = 32
)

// MACKey makes the MACs. It is GMAC with one nonce for all, hence a universal
// hash: two different strings, chosen without knowledge of the key, have
// equal tags with a probability below 2^-110. Nobody gets to know the key or
// a tag, so nobody can choose better.
type MACKey struct {
	aead cipher.AEAD
	seal [SealKeySize]byte // for what is kept on disk
}

func NewMACKey(raw []byte) (*MACKey, error) {
	if len(raw) != MACKeySize+SealKeySize {
		return nil, fmt.Errorf("chunk key of %d bytes: %w", len(raw), object.ErrInvalid)
	}
	block, err := aes.NewCipher(raw[:MACKeySize])
	if err != nil {
		return nil, err
	}
	k := &MACKey{seal: [SealKeySize]byte(raw[MACKeySize:])}
	k.aead, err = cipher.NewGCM(block)
	return k, err
}

func (k *MACKey) Of(b []byte) MAC {
	var nonce [12]byte
	var m MAC
	k.aead.Seal(m[:0], nonce[:], nil, b)
	return m
}

// Sealed returns the checksum of a memory on disk.
func (k *MACKey) Sealed(b []byte) []byte {
	h := hmac.New(sha256.New, k.seal[:])
	h.Write(b)
	return h.Sum(nil)
}

// zeroChunk is the chunk that begins where at least a whole longest chunk of
// zeros follows, such as in a hole.
type zeroChunk struct {
	bytes  []byte // all zero, a byte longer than the longest chunk; read only
	size   int
	digest object.Digest
}

var zeroes = sync.OnceValue(func() *zeroChunk {
	z := &zeroChunk{bytes: make([]byte, StoreMaxChunk+1)}
	z.size = StoreCDC.cut(z.bytes[:StoreMaxChunk])
	z.digest = object.DigestOf(z.bytes[:z.size])
	return z
})
