package layertree

import (
	"context"
	"math"
	"runtime"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

// The limits of one image, for all of its layers together.
const (
	// maxHeaders counts compressed bytes.
	maxHeaders, maxGroups = 128 << 20, 1 << 15
	// maxOutlines is the memory for its merged files, which is enough for about a million. No more than maxFiles fit.
	maxOutlines = 320 << 20
	maxFiles    = maxOutlines / 200
)

// The memory of an image's metadata, in bytes.
const (
	// listingMemory is reserved before the size is known.
	listingMemory = 8 << 20
	// groupMemory is for a full group, as an object and as a list. maxFiles and groupsPerRequest keep all within maxGroupMemory.
	groupMemory, maxGroupMemory = maxGroup * 220, 384 << 20
	familyMemory                = 1 << 30
)

var (
	metadataMemory = decodelimit.NewBudget(familyMemory, math.MaxInt)
	// outlining admits the work that needs maxOutlines, and no other runner.
	outlining = decodelimit.NewWideGate(int64(min(max(runtime.GOMAXPROCS(0)/4, 2), 8)))
)

// BuildIndex returns the index of some layers, the top one first, and the size that each has when it is unpacked.
// It waits while ctx's caller builds many others.
func BuildIndex(ctx context.Context, get Objects, trees []cas.Digest) ([]byte, []layer.Size, error) {
	return ExtendIndex(ctx, get, trees, nil)
}

// ExtendIndex is BuildIndex for layers on top of those of an index, which may be nil. The last size is then that of the index.
func ExtendIndex(ctx context.Context, get Objects, trees []cas.Digest, base *ondemand.Index) ([]byte, []layer.Size, error) {
	listings, reserved, err := reserveMetadata(ctx, get, trees)
	if err != nil {
		return nil, nil, err
	}
	defer reserved.Release()
	layers := make([]metadata, len(trees))
	var files atomic.Int64
	err = eachLayer(ctx, len(trees), func(ctx context.Context, i int) (err error) {
		layers[i], err = listings[i].read(ctx, get, &files)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	leave, err := outlining.Enter(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer leave()
	return outline(ctx, layers, base)
}

// eachLayer starts no further call after a failure.
func eachLayer(ctx context.Context, layers int, work func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for i := range layers {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return work(ctx, i)
		})
	}
	return group.Wait()
}

// reserveMetadata returns the layers' listings with the memory to read them. If it must wait for that, it holds nothing meanwhile.
func reserveMetadata(ctx context.Context, get Objects, trees []cas.Digest) ([]listing, *decodelimit.Reservation, error) {
	for need := int64(listingMemory); ; {
		reserved, err := metadataMemory.Reserve(ctx, decodelimit.Caller(ctx), need)
		if err != nil {
			return nil, nil, err
		}
		var listings []listing
		listings, need, err = readListings(ctx, get, trees)
		if err == nil && reserved.Grow(need) {
			return listings, reserved, nil
		}
		reserved.Release()
		if err != nil {
			return nil, nil, err
		}
	}
}

func readListings(ctx context.Context, get Objects, trees []cas.Digest) (_ []listing, memory int64, _ error) {
	listings := make([]listing, len(trees))
	var groups, headers atomic.Int64
	err := eachLayer(ctx, len(trees), func(ctx context.Context, i int) error {
		l, err := readListing(ctx, get, trees[i])
		if err != nil {
			return err
		}
		if groups.Add(l.groups()) > maxGroups || headers.Add(min(l.headers().Size, maxHeaders+1)) > maxHeaders {
			return errTooLarge
		}
		listings[i] = l
		return nil
	})
	// The headers arrive in chunks, and are then joined.
	return listings, listingMemory + 2*headers.Load() + min(groups.Load()*groupMemory, maxGroupMemory), err
}

func outline(ctx context.Context, layers []metadata, base *ondemand.Index) ([]byte, []layer.Size, error) {
	outlines, sizes, before := make([]*layer.Outline, len(layers)), make([]layer.Size, len(layers)), make([]int, len(layers))
	var files []ondemand.Content
	for i, m := range layers {
		before[i] = len(files)
		files = append(files, m.files...)
	}
	var budget atomic.Int64
	budget.Store(maxOutlines)
	if base != nil {
		// Its layers need more than their merged files, and must fit when the whole index is built to verify this one.
		budget.Store(maxOutlines/2 - maxOutlines/maxFiles*int64(base.Files.Count()))
		lowest, err := layer.OutlineOfIndex(base, uint32(len(layers)), uint32(len(files)), &budget)
		if err != nil {
			return nil, nil, err
		}
		outlines, sizes = append(outlines, lowest), append(sizes, lowest.Size)
		for n := range base.Files.Count() {
			files = append(files, base.Files.At(n+1))
		}
	}
	err := eachLayer(ctx, len(layers), func(ctx context.Context, i int) (err error) {
		outlines[i], err = layer.ReadOutline(i, &budget, func(s layer.Stream) error { return layers[i].send(ctx, s, before[i]) })
		if err == nil {
			sizes[i] = outlines[i].Size
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return ondemand.Encode(layer.MergeOutlines(outlines), files), sizes, nil
}
