package peer

import (
	"context"
	"slices"

	"skerry.internal/cas"
)

// Object has been received, and matches its digest.
type Object struct {
	Ref cas.Ref
	// Content belongs to the receiver.
	Content []byte
	// Header and Payload are for cas.Session.PutRecord. Payload is valid only during the call that gets it.
	Header  cas.RecordHeader
	Payload []byte
}

// ReadObjects passes some distinct objects of a granted tree to accept, in any order. It stores nothing, and
// does not follow their references. Those that a source can read arrive before its error about the others.
func ReadObjects(ctx context.Context, source Source, refs []cas.Ref, o PullOptions, accept func(Object)) (_ Result, err error) {
	p := &puller{source: source, opt: o.withDefaults(), opensBlobs: true}
	for batch := range slices.Chunk(refs, MaxBatch) {
		for len(batch) > 0 && err == nil {
			batch, err = p.fetch(ctx, batch, func(a arrival) error {
				if a.header.StoredSize() == a.header.Size() { // it is not compressed, and so is part of the response
					a.content = slices.Clone(a.content)
				}
				accept(Object{Ref: a.ref, Content: a.content, Header: a.header, Payload: a.payload()})
				return nil
			})
		}
	}
	return Result{Bytes: p.bytes}, err
}
