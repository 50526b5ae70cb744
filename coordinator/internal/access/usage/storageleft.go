package usage

import (
	"context"
	"math"

	"skerry.internal/coordinator/internal/access/auth"
)

// StorageLeft returns the bytes that the caller can add before a storage quota is used up.
func (g *Guard) StorageLeft(ctx context.Context) uint64 {
	left, view := uint64(math.MaxUint64), g.Store.Read()
	for _, record := range applicable(view, auth.Caller(ctx).Agent) {
		if q := quotaOf(record); q.StorageBytes != nil {
			used := statusOf(view, g.Links, q, g.Store.Now()).GetUsed().GetStorageBytes()
			left = min(left, q.GetStorageBytes()-min(used, q.GetStorageBytes()))
		}
	}
	return left
}
