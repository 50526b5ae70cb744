package imagestore

import (
	"errors"
	"io/fs"

	"skerry.internal/internal/linux/layer"
)

// DiscardStripped drops the unpacked layers that a backup has restored without their metadata, so
// that they are unpacked again. copied says that the data directory is a copy, in which case
// layers from a release without marks are dropped too. Call it before any image is used.
func (s *Store) DiscardStripped(copied bool) error {
	dropped := 0
	for dir, t := range s.trees.all() {
		err := t.area.host.CheckMark(dir)
		unmarked := errors.Is(err, fs.ErrNotExist)
		if errors.Is(err, layer.ErrStripped) || unmarked && copied {
			if _, err := s.trees.evict(dir); err != nil {
				return err
			}
			dropped++
		}
	}
	if dropped > 0 {
		s.log.Warn("unpacked image layers may lack their extended attributes or owners, and will be unpacked again", "layers", dropped)
	}
	return nil
}
