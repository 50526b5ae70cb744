package oci

import (
	"errors"
	"os"

	"skerry.internal/internal/base/atomicfile"
)

// syncLayout makes what was written durable.
func syncLayout(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(atomicfile.SyncTrees(f), f.Close())
}
