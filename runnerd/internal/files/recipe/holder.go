package recipe

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha1" //nolint:gosec // Git names its objects with it
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"skerry.internal/cas"
)

var errFound = errors.New("found")

// holder returns a file of tree that has a content, or the directory of Git objects that has it.
// It returns "" if there is none, or if the content is empty. It does not open archives.
func holder(ctx context.Context, store *cas.Store, tree cas.Digest, content cas.Entry) (found string, _ error) {
	if tree.IsZero() || content.Size == 0 {
		return "", nil
	}
	blob := gitBlob{store: store, content: content}
	err := store.Walk(ctx, tree, "", func(path string, e cas.Entry) error {
		if e.Type != cas.TypeFile {
			return nil
		}
		if e.Digest == content.Digest {
			found = path
			return errFound
		}
		repository, object, ok := strings.Cut(path, ".git/objects/")
		if !ok {
			return nil
		}
		has, err := blob.isIn(ctx, object, e)
		if has {
			found = repository + ".git/objects"
			return errFound
		}
		return err
	})
	if errors.Is(err, errFound) {
		return found, nil
	}
	return "", err
}

// gitBlob is a content as Git stores it.
type gitBlob struct {
	store   *cas.Store
	content cas.Entry
	// ids are its SHA-1 and SHA-256 object names, once they are needed.
	ids [][]byte
}

// isIn reports whether a file below Git's objects directory is the blob, or the index of a pack that has it.
func (b *gitBlob) isIn(ctx context.Context, object string, e cas.Entry) (bool, error) {
	if err := b.hash(ctx); err != nil {
		return false, err
	}
	for _, id := range b.ids {
		if object == hex.EncodeToString(id[:1])+"/"+hex.EncodeToString(id[1:]) {
			return true, nil
		}
	}
	if !strings.HasSuffix(object, ".idx") {
		return false, nil
	}
	index, err := b.store.OpenFile(ctx, e)
	if err != nil {
		return false, err
	}
	defer func() { _ = index.Close() }()
	for _, id := range b.ids {
		has, err := packHas(index, id)
		if has || err != nil {
			return has, err
		}
	}
	return false, nil
}

func (b *gitBlob) hash(ctx context.Context) error {
	if b.ids != nil {
		return nil
	}
	f, err := b.store.OpenFile(ctx, b.content)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	short, long := sha1.New(), sha256.New() //nolint:gosec // as above
	header := strings.NewReader(fmt.Sprintf("blob %d\x00", b.content.Size))
	if _, err := io.Copy(io.MultiWriter(short, long), io.MultiReader(header, f)); err != nil {
		return err
	}
	b.ids = [][]byte{short.Sum(nil), long.Sum(nil)}
	return nil
}

const (
	packIndexMagic = "\xfftOc\x00\x00\x00\x02"
	// maxBucket limits the names that are read from an index. A pack of 250 million objects has as many for one first byte.
	maxBucket = 1 << 20
)

// packHas reads a pack index of version 2: 256 running counts by first byte, then the sorted names.
// Any other file has no objects.
func packHas(index io.ReaderAt, id []byte) (bool, error) {
	var header struct {
		Magic  [8]byte
		Counts [256]uint32
	}
	size := int64(binary.Size(header))
	err := binary.Read(io.NewSectionReader(index, 0, size), binary.BigEndian, &header)
	if err != nil || string(header.Magic[:]) != packIndexMagic {
		return false, unlessShort(err)
	}
	from, to := int64(0), int64(header.Counts[id[0]])
	if id[0] > 0 {
		from = int64(header.Counts[id[0]-1])
	}
	width, count := int64(len(id)), min(max(to-from, 0), maxBucket)
	names := bufio.NewReader(io.NewSectionReader(index, size+from*width, count*width))
	for name := make([]byte, width); ; {
		if _, err := io.ReadFull(names, name); err != nil {
			return false, unlessShort(err)
		}
		if bytes.Equal(name, id) {
			return true, nil
		}
	}
}

func unlessShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}
