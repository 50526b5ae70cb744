package imagestore

import (
	"fmt"

	"github.com/opencontainers/go-digest"

	"skerry.internal/cas"
)

// chargedRatio is the best compression that lowers a layer's charge. The store compresses each
// file alone, so it can need far more than an archive of similar files.
const chargedRatio = 4

// blob is a document or a layer of an image. A layer is a tree of package layertree, or else its
// archive: if an earlier version has stored it, or if its diff id is wrong.
type blob struct {
	// entry is a file, or the directory of a tree.
	entry cas.Entry
	// digest and size are those of the document or the archive.
	digest digest.Digest
	size   int64
	// diffID and expanded are those of a layer's uncompressed archive. expanded is 0 if it is not known.
	diffID   digest.Digest
	expanded int64
}

func fileBlob(file cas.Entry) blob {
	return blob{entry: file, digest: digest.Digest(file.Digest.String()), size: file.Size}
}

func (b blob) isTree() bool { return b.entry.Type == cas.TypeDir }

// serves reports whether b can be verified as that layer.
func (b blob) serves(l Layer) bool {
	return b.digest == l.Digest && (!b.isTree() || b.diffID == l.DiffID)
}

// charge is what counts toward an agent's storage.
func (b blob) charge() int64 { return max(b.size, b.expanded/chargedRatio) }

const treeNameFormat = "%64s-%d-%d"

// inImage returns the blob's entry in the tree of an image.
func (b blob) inImage() cas.Entry {
	e := b.entry
	e.Name, e.Mode = b.digest.Encoded(), 0o444
	if b.isTree() {
		e.Name, e.Mode = fmt.Sprintf(treeNameFormat, e.Name, b.size, b.expanded), 0o555
	}
	return e
}

// blobOf is the inverse of inImage, without the diff id.
func blobOf(e cas.Entry) (blob, error) {
	if e.Type != cas.TypeDir {
		return fileBlob(e), nil
	}
	b, hex := blob{entry: e}, ""
	if _, err := fmt.Sscanf(e.Name, treeNameFormat, &hex, &b.size, &b.expanded); err != nil || b.size < 0 {
		return b, invalidf("%.200q is not the name of a layer", e.Name)
	}
	b.digest = digest.NewDigestFromEncoded(digest.SHA256, hex)
	return b, nil
}
