package object

import (
	"bytes"
	"crypto/sha256"
	"fmt"
)

// DigestSize is the length of a Digest.
const DigestSize = sha256.Size

// Digest is the SHA-256 sum that a cas.Digest wraps.
type Digest [DigestSize]byte

func DigestOf(content []byte) Digest { return sha256.Sum256(content) }

func (d Digest) IsZero() bool { return d == Digest{} }

func (d Digest) Compare(o Digest) int { return bytes.Compare(d[:], o[:]) }

// String and MarshalText format it for errors and logs.
func (d Digest) String() string { return fmt.Sprintf("sha256:%x", d[:]) }

func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }
