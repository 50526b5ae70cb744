package files

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"path"
	"slices"
	"sync"

	"skerry.internal/internal/linux/bindcopy"
)

// Limits of one bind, on either side.
const (
	maxEntries = 200_000
	maxBytes   = 16 << 30
	maxListing = 64 << 20
)

var errTooLarge = errors.New("it has more than 200,000 files or 16 GiB; bind a smaller directory, or use a volume for large data")

// budget counts a bind against its limits.
type budget struct{ entries, bytes, names int64 }

func (b *budget) add(name string, s stamp) error {
	b.entries++
	b.bytes += min(s.Size, maxBytes+1)
	b.names += int64(len(name) + len(s.Link))
	if b.entries > maxEntries || b.bytes > maxBytes || b.names > maxListing {
		return errTooLarge
	}
	return nil
}

type stamp = bindcopy.Stamp

// record is a name as it was last copied.
type record struct {
	Client, Container stamp
	Digest            string
	// Next is the record after a change of the replica whose result is not known yet.
	Next *record
	// Writing is set while the client's file is overwritten.
	Writing bool
	// Arriving is the digest of a version that an interrupted pull may have given the client.
	Arriving string
	// Doubted says that the runner may have damaged it. Spared keeps a deletion from the client.
	// Both last until the replica is seen to have it.
	Doubted, Spared bool
}

// replica is what is known of one runner's copy of a volume.
type replica struct {
	ID string

	// mu is held during a transfer.
	mu      sync.Mutex
	Epoch   string
	Records map[string]record
	// Owners are the users that were given files.
	Owners  []int
	unsaved bool
}

// set forgets a name if now is zero.
func (r *replica) set(name string, now record) {
	if r.Records[name] == now {
		return
	}
	r.Records[name], r.unsaved = now, true
	if now == (record{}) {
		delete(r.Records, name)
	}
}

func (r *replica) enter(epoch string) {
	if r.Epoch == epoch {
		return
	}
	r.Epoch, r.unsaved = epoch, true
	for name, was := range r.Records {
		was.Doubted = true
		r.Records[name] = was
	}
}

// doubtNewFiles extends the doubt about a directory to the files that the next listing finds there.
func (r *replica) doubtNewFiles(now tree) {
	for name, s := range now {
		known := name
		for known != "." && r.Records[known] == (record{}) {
			known = path.Dir(known)
		}
		if known != name && s.Type == bindcopy.File && r.Records[known].Doubted {
			r.set(name, record{Doubted: true})
		}
	}
}

// observe returns the record after a listing has shown the container's side.
func (r record) observe(now stamp) record {
	if next := r.Next; next != nil && !now.Equal(r.Container) && now.Portable().Equal(next.Container.Portable()) {
		r.Client, r.Container, r.Digest = next.Client, now, next.Digest
	}
	r.Next = nil
	r.Spared = r.Spared && now.Type == bindcopy.Missing
	r.Doubted = r.Doubted && (now.Type == bindcopy.File || now != r.Container)
	return r
}

// tree has the stamps of one side.
type tree map[string]stamp

// compare returns the names that may have changed and those that are gone, with parents first.
func (t tree) compare(records map[string]record, side func(record) stamp) (changed, gone []string) {
	moved := map[stamp]bool{} // without inodes, a file may have been renamed over one with the same stamp
	for name, r := range records {
		was := side(r)
		was.Recent = false
		if was.Type == bindcopy.File && t[name] != was {
			moved[was] = true
		}
		if t[name].Type == bindcopy.Missing {
			gone = append(gone, name)
		}
	}
	for name, now := range t {
		if now != side(records[name]) || now.Recent || moved[now] || records[name].Doubted {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	slices.Sort(gone)
	return changed, gone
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
