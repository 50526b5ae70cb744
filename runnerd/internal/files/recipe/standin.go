package recipe

import (
	"context"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/files/treeedit"
)

const (
	// maxOtherOutput is how much of the last step's other output a chain keeps, to show how that differs.
	maxOtherOutput = 1 << 20
	// standInPrefix starts the target of a symlink that stands for a file. The file's digest follows.
	standInPrefix = "/skerry/not-kept/"
)

// withoutOtherOutput returns the tree after the last step, with stand-ins for most files that the step wrote
// besides the result. A rerun always runs that step, and needs only their digests. Otherwise the
// recipe of a small table would keep all checkpoints of the training that wrote it.
func withoutOtherOutput(ctx context.Context, store *cas.Store, last *span, result string) (cas.Digest, error) {
	changes, err := treeedit.Changes(ctx, store, last.before, last.after)
	if err != nil {
		return cas.Digest{}, err
	}
	var standIns []treeedit.Change
	left := int64(maxOtherOutput)
	for _, c := range changes {
		switch {
		case !treeedit.IsFile(c.New), c.KeepsContent(), strings.HasPrefix(c.Path+"/", result+"/"):
		case c.New.Size <= left:
			left -= c.New.Size
		default:
			c.New = &cas.Entry{Type: cas.TypeSymlink, MTime: c.New.MTime, Target: standInPrefix + c.New.Digest.String()}
			standIns = append(standIns, c)
		}
	}
	if len(standIns) == 0 {
		return last.after, nil
	}
	return treeedit.Apply(ctx, store, last.after, standIns)
}

// StandsFor returns the file that an entry of a chain's snapshot stands for, or else the entry, which
// may be nil. Such a file has only a digest, and its size is negative.
func StandsFor(e *cas.Entry) *cas.Entry {
	if e == nil || !strings.HasPrefix(e.Target, standInPrefix) {
		return e
	}
	digest, err := cas.ParseDigest(e.Target[len(standInPrefix):])
	if err != nil {
		return e
	}
	return &cas.Entry{Type: cas.TypeFile, Digest: digest, Size: -1}
}
