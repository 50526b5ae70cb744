package images

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// pageSize is the limit of ListImages.
	pageSize = 1000
	// maxSplits allows 256 pages. It ends the search on an older runner, whose list is truncated for any prefix.
	maxSplits = 2
	hexDigits = "0123456789abcdef"
)

// catalog finds images. Those that it returns have familiar names.
type catalog struct {
	cluster *protocol.Cluster
	users   func(imageID string) (containerIDs []string)
	// hidden has the removed names of registries' images, or the ID of one without a name.
	hidden      sync.Map
	outages     outages
	failedPulls failedPulls
	site        knownSite
	// pulled has the architecture of each name that this listener has pulled.
	pulled sync.Map
}

func (c *catalog) event(action events.Action, id, name string) {
	c.cluster.Events.Add(events.ImageEventType, action, id, map[string]string{"name": name})
}

func (c *catalog) isHidden(name string) bool {
	_, hidden := c.hidden.Load(name)
	return hidden
}

// list reports an image as missing only when the runners that are reconnecting have had their time.
// A short ID is first asked for as a name, and only its search as an ID waits.
func (c *catalog) list(ctx context.Context, req *skerryv1.ListImagesRequest) (*skerryv1.ListImagesResponse, error) {
	isLookup := req.Image != "" && !isShortID(repository(req.Image)) || len(req.IdPrefix) > len(idPrefix)+maxSplits
	for {
		res, err := instanceio.Retry(ctx, func(bool) (*skerryv1.ListImagesResponse, error) {
			res, err := c.cluster.API.Images.ListImages(ctx, connect.NewRequest(req))
			if err != nil {
				return nil, err
			}
			if err = cmp.Or(instanceio.Unreachable(req.Image, res.Msg), c.outages.checkLookup(req.Image, res.Msg)); err != nil {
				c.cluster.Warn("calls wait for up to --lease: " + err.Error())
			}
			return res.Msg, err
		})
		if err != nil {
			return nil, err
		}
		if !c.outages.anyNew(res.UnreachableRunners) || !isLookup || len(res.Images) > 0 {
			return res, nil
		}
		if !pause.For(ctx, 200*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

// page filters by a name or whole ID, or by the start of an ID.
func (c *catalog) page(ctx context.Context, name, prefix string) (found []*skerryv1.Image, truncated bool, _ error) {
	res, err := c.list(ctx, &skerryv1.ListImagesRequest{Image: name, IdPrefix: prefix, Limit: pageSize})
	if err != nil {
		return nil, false, err
	}
	for _, runner := range res.UnreachableRunners {
		c.cluster.Warn("images that only the runner " + runner + " has are missing while it is unreachable")
	}
	if res.MissingId != "" {
		c.cluster.Warn("no runner that you may use has the image " + name + "; build or load it again, or remove the name with docker rmi")
	}
	for _, m := range res.Images {
		named := len(m.Names) > 0
		for i, text := range m.Names {
			m.Names[i], _ = familiar(text) // the runner has parsed it
		}
		if m.Agent == "" {
			m.Names = slices.DeleteFunc(m.Names, c.isHidden)
		}
		if !m.HostSystem && (len(m.Names) > 0 || !named && !c.isHidden(m.Id)) {
			found = append(found, m)
		}
	}
	return found, res.Truncated, nil
}

// all returns the images, newest first.
func (c *catalog) all(ctx context.Context) ([]*skerryv1.Image, error) {
	found, err := c.below(ctx, "")
	return joined(found), err
}

// below returns the images whose ID starts with the digits.
func (c *catalog) below(ctx context.Context, digits string) ([]*skerryv1.Image, error) {
	found, truncated, err := c.page(ctx, "", idPrefix+digits)
	if err != nil || !truncated {
		return found, err
	}
	if len(digits) >= maxSplits {
		c.cluster.Warn("lists omit older images; upgrade all runners, or remove images")
		return found, nil
	}
	found = nil
	for _, next := range hexDigits {
		part, err := c.below(ctx, digits+string(next))
		if err != nil {
			return nil, err
		}
		found = append(found, part...)
	}
	return found, nil
}

// joined makes one image of an agent's and a registry's with the same ID. A name that both have is the agent's.
func joined(images []*skerryv1.Image) (out []*skerryv1.Image) {
	slices.SortStableFunc(images, func(a, b *skerryv1.Image) int { return cmp.Compare(b.Agent, a.Agent) })
	byID, taken := map[string]*skerryv1.Image{}, map[[2]string]bool{}
	for _, m := range images {
		names := m.Names
		if byID[m.Id] == nil {
			m.Names = nil
			byID[m.Id] = m
			out = append(out, m)
		}
		first := byID[m.Id]
		first.Agent = m.Agent
		for _, name := range names {
			if key := [2]string{name, m.Architecture}; !taken[key] {
				taken[key] = true
				first.Names = append(first.Names, name)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b *skerryv1.Image) int { return b.Created.AsTime().Compare(a.Created.AsTime()) })
	return out
}

func (c *catalog) find(ctx context.Context, text string) (*skerryv1.Image, error) {
	digits, isID := strings.CutPrefix(text, idPrefix)
	isHex := len(digits) >= 4 && strings.Trim(digits, hexDigits) == ""
	isID = isID || isHex && len(digits) == 64
	if !isID {
		name, err := familiar(text)
		if err != nil {
			return nil, err
		}
		if m, err := c.named(ctx, name); m != nil || err != nil {
			return m, err
		}
		text = name
	}
	if isHex {
		if m, err := c.withID(ctx, digits); m != nil || err != nil {
			return m, err
		}
	}
	return nil, protocol.Errorf(http.StatusNotFound, "No such image: %.512s", text)
}

// named returns nil if no image has a familiar name.
func (c *catalog) named(ctx context.Context, name string) (*skerryv1.Image, error) {
	found, _, err := c.page(ctx, name, "")
	if _, id, _ := strings.Cut(name, "@"); err == nil && len(found) == 0 && strings.HasPrefix(id, idPrefix) {
		found, _, err = c.page(ctx, id, "")
	}
	found = slices.DeleteFunc(found, func(m *skerryv1.Image) bool { return m.Agent == "" && c.isHidden(name) })
	if len(found) == 0 {
		return nil, err
	}
	var architecture string
	if len(found) > 1 { // a reference names one image per architecture
		architecture, _, err = target(ctx, c.cluster)
	}
	return found[max(0, slices.IndexFunc(found, func(m *skerryv1.Image) bool { return m.Architecture == architecture }))], err
}

// withID returns nil if no ID starts with the digits.
func (c *catalog) withID(ctx context.Context, digits string) (_ *skerryv1.Image, err error) {
	var found []*skerryv1.Image
	if len(digits) == 64 {
		found, _, err = c.page(ctx, idPrefix+digits, "")
	} else {
		found, err = c.below(ctx, digits)
	}
	found = joined(found)
	switch len(found) {
	case 0:
		return nil, err
	case 1:
		return found[0], nil
	}
	return nil, protocol.Errorf(http.StatusBadRequest, "several images' IDs start with %s; give more digits", digits)
}

// whole is find with the names of both the agent's and the registry's image. A lookup returns only one of them.
func (c *catalog) whole(ctx context.Context, text string) (*skerryv1.Image, error) {
	m, err := c.find(ctx, text)
	if err != nil || m.Parent != "" {
		return m, err
	}
	others, _, err := c.page(ctx, "", m.Id)
	return joined(append(others, m))[0], err
}

// inUse returns one container of an image, or "".
func (c *catalog) inUse(imageID string) string { return cmp.Or(c.users(imageID)...) }
