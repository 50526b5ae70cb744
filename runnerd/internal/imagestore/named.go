package imagestore

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// keptNames returns the names that keep the image from eviction.
func (img *image) keptNames() (names []*skerryv1.ImageName) {
	for _, n := range img.Names {
		if img.Agent != "" && !n.Cache {
			names = append(names, &skerryv1.ImageName{Agent: img.Agent, Name: n.Text, ImageId: img.id, Architecture: img.fixed.GetArchitecture(), Given: timestamppb.New(n.Given)})
		}
	}
	return names
}

// checksumOf does not depend on the order, so a catalog can add and subtract each image's.
func checksumOf(names []*skerryv1.ImageName) (sum uint64) {
	for _, n := range names {
		hash := sha256.Sum256(fmt.Appendln(nil, n.Agent, n.Name, n.ImageId, n.Given.AsTime().UnixNano()))
		sum += binary.BigEndian.Uint64(hash[:])
	}
	return sum
}

// Names returns the names that keep agents' images from eviction, and their checksum.
func (s *Store) Names() (names []*skerryv1.ImageName, checksum uint64) {
	for _, img := range s.catalog.all() {
		names = append(names, img.keptNames()...)
	}
	return names, checksumOf(names)
}

// NamesChecksum returns the checksum of Names without reading them.
func (s *Store) NamesChecksum() uint64 {
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	return s.catalog.checksum
}

// DropName deletes a name, unless it was given again after n.Given.
func (s *Store) DropName(ctx context.Context, n *skerryv1.ImageName) error {
	r, err := parseName(n.GetName())
	if err != nil || r.named == nil {
		return err
	}
	return explain(fieldImage, s.catalog.deleteIf(ctx, n.GetAgent(), r, func(img *image) bool {
		return !img.Names[r.named.String()].Given.After(n.GetGiven().AsTime())
	}))
}
