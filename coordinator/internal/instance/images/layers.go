package images

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"skerry.internal/coordinator/internal/exec/routing"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// delivery brings the layers of one image to one runner.
type delivery struct {
	copier *Copier
	to     routing.Target
	// reference is what the runner may pull. If it is empty, layers that no runner sends are left out.
	reference string
	receiving int
}

// run brings the layers that the runner lacks. Other runners can copy each as soon as it has arrived, until release.
func (d *delivery) run(ctx context.Context, layers []layer) (release func(), err error) {
	layers = slices.SortedFunc(slices.Values(layers), largestFirst)
	holds := make([]func(), len(layers))
	group, ctx := errgroup.WithContext(ctx)
	for i, l := range layers {
		group.Go(func() (err error) {
			holds[i], err = d.bring(ctx, l)
			return err
		})
	}
	err = group.Wait()
	return func() {
		for _, release := range holds {
			if release != nil {
				release()
			}
		}
	}, err
}

func (d *delivery) bring(ctx context.Context, l layer) (release func(), err error) {
	c, runner := d.copier, d.to.Link.Name
	unlock, err := c.arriving.Lock(ctx, fmt.Sprint(runner, l.Value()))
	if err != nil {
		return nil, err
	}
	defer unlock()
	if c.index.hasPublic(runner, l) {
		return nil, nil
	}
	want := &claim{offers: func() []offer { return c.index.layerOffers(l) }, bytes: l.Value().size, receiving: &d.receiving}
	if d.reference != "" {
		want.download = l
	}
	err = c.fromAny(ctx, d.to, want, func(ctx context.Context, from offer) (string, error) {
		tree, route, err := d.receive(ctx, l, from)
		if err == nil {
			release = c.index.holdLayer(d.to.Link, l, tree)
		}
		return route, err
	})
	if d.reference == "" && !refusedBy(d.to, err) {
		return release, nil // it comes with its image
	}
	return release, err
}

func (d *delivery) receive(ctx context.Context, l layer, from offer) (tree, route string, err error) {
	supply := d.to.Link.ImageSupply
	if from.link == nil {
		res, err := routing.Forward(ctx, d.to, &skerryv1.FetchLayerRequest{Reference: d.reference, Layer: layerMessage(l, "")}, supply.FetchLayer, routing.Reads)
		if err != nil {
			return "", "", err
		}
		return res.Msg.GetTree(), "", nil
	}
	grant, err := d.copier.grants.SignGrant(from.tree, from.link.Name, d.to.Link.Name)
	if err != nil {
		return "", "", err
	}
	source := &skerryv1.PullSource{Runner: from.link.Name, Peer: from.peer, Grant: grant}
	res, err := routing.Forward(ctx, d.to, &skerryv1.CopyLayerRequest{Layer: layerMessage(l, from.tree), Source: source}, supply.CopyLayer, routing.Reads)
	if err != nil {
		return "", "", err
	}
	return res.Msg.GetTree(), res.Msg.GetRoute(), nil
}
