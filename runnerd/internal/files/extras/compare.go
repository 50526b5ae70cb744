package extras

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/cas"
)

// Compare describes the first way in which the snapshot of a restored directory differs from the tree
// that was restored, or returns "". It ignores holes, because their size depends on the file system,
// and special files, which Apply reports.
func Compare(ctx context.Context, store *cas.Store, want, got cas.Digest) (string, error) {
	if want == got {
		return "", nil
	}
	wantRoot, wantErr := store.Lookup(ctx, want, "")
	gotRoot, gotErr := store.Lookup(ctx, got, "")
	if err := errors.Join(wantErr, gotErr); err != nil {
		return "", err
	}
	return compare(ctx, store, &wantRoot, &gotRoot, nil)
}

func compare(ctx context.Context, store *cas.Store, want, got *cas.Entry, path []string) (string, error) {
	if problem := difference(want, got); problem != nil {
		return describe(path, problem), nil
	}
	if want.Type != cas.TypeDir || want.Digest == got.Digest {
		return "", nil
	}
	wantDir, wantErr := store.ReadDir(ctx, want.Digest)
	gotDir, gotErr := store.ReadDir(ctx, got.Digest)
	if err := errors.Join(wantErr, gotErr); err != nil {
		return "", err
	}
	sameName := func(a, b cas.Entry) bool { return a.Name == b.Name }
	if !slices.EqualFunc(wantDir.Entries, gotDir.Entries, sameName) {
		return describe(path, errors.New("some of its entries")), nil
	}
	for i := range wantDir.Entries {
		x := &wantDir.Entries[i]
		if text, err := compare(ctx, store, x, &gotDir.Entries[i], append(path, x.Name)); text != "" || err != nil {
			return text, err
		}
	}
	return "", nil
}

func difference(want, got *cas.Entry) error {
	otherContent := want.Type == cas.TypeFile && want.Digest != got.Digest
	switch {
	case want.Type != got.Type || want.Target != got.Target || otherContent:
		return errors.New("its content")
	case want.Mode != got.Mode:
		return errors.New("its mode")
	case !want.MTime.Equal(got.MTime):
		return errors.New("its modification time")
	case !slices.Equal(want.Xattrs, got.Xattrs):
		return errors.New("its extended attributes")
	case want.LinkGroup != got.LinkGroup:
		return errors.New("its hard links")
	}
	return nil
}
