package files

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"
)

// Limits of one bind, on either side.
const (
	maxEntries = 200_000
	maxBytes   = 16 << 30
	maxListing = 64 << 20
)

var errTooLarge = errors.New("it has more than 200,000 files or 16 GiB; use a volume for large data")

// stamp is what a listing shows of a name. The zero value is a missing name.
type stamp struct {
	Type       byte
	Mode       fs.FileMode `json:",omitempty"`
	Size, Time int64       `json:",omitempty"`
	Link       string      `json:",omitempty"`
	// Recent means that a later write could have the same time.
	Recent bool `json:",omitempty"`
}

// record is a name as it was last copied.
type record struct {
	Client, Container stamp
	Digest            string `json:",omitempty"`
}

func newStamp(kind byte, mode fs.FileMode, size int64, modified time.Time, link string) stamp {
	switch kind {
	case tar.TypeSymlink:
		return stamp{Type: kind, Link: link}
	case tar.TypeReg:
		tick := 20 * time.Millisecond
		if modified.Nanosecond() == 0 { // as on Lustre
			tick = 2 * time.Second
		}
		return stamp{Type: kind, Mode: mode.Perm(), Size: size, Time: modified.UnixNano(), Recent: time.Since(modified).Abs() < tick}
	}
	return stamp{Type: kind, Mode: mode.Perm()}
}

// tree has the stamps of one side.
type tree map[string]stamp

func (t tree) bytes() (total int64) {
	for _, s := range t {
		total += s.Size
	}
	return total
}

// compare returns the names that may have changed and those that are gone, with parents first.
func (t tree) compare(records map[string]record, side func(record) stamp) (changed, gone []string) {
	moved := map[stamp]bool{} // a file may have been renamed over one with the same stamp
	for name, r := range records {
		was := side(r)
		was.Recent = false
		if was.Type == tar.TypeReg && t[name] != was {
			moved[was] = true
		}
		if t[name].Type == 0 {
			gone = append(gone, name)
		}
	}
	for name, now := range t {
		if now != side(records[name]) || now.Recent || moved[now] {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	slices.Sort(gone)
	return changed, gone
}

func checkName(name string) error {
	if name == "." || !fs.ValidPath(strings.ToValidUTF8(name, "_")) {
		return fmt.Errorf("the container sent the invalid name %.200q", name)
	}
	return nil
}

// digest returns that of what use reads.
func digest(content io.Reader, use func(io.Reader) error) (string, error) {
	hash := sha256.New()
	err := use(io.TeeReader(content, hash))
	return hex.EncodeToString(hash.Sum(nil)), err
}

func copyTo(w io.Writer) func(io.Reader) error {
	return func(r io.Reader) error {
		_, err := io.Copy(w, r)
		return err
	}
}
