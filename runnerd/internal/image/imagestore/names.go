package imagestore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// List returns the images that an agent sees, or everybody's, newest first.
func (s *Store) List(req *skerryv1.ListStoredImagesRequest) (images []*skerryv1.StoredImage, truncated bool, err error) {
	var only ref
	if req.GetImage() != "" {
		if only, err = parseRef(req.GetImage(), fieldImage); err != nil {
			return nil, false, err
		}
	}
	var found []*image
	if req.GetImage() != "" && !req.GetEverybody() {
		found = s.catalog.meanings(req.GetAgent(), only)
		if img := cmp.Or(found...); img != nil && only.named != nil && isStepName(only.text) { // a build continues from it
			s.catalog.want(img)
		}
	} else {
		found = s.catalog.all()
	}
	found = slices.DeleteFunc(found, func(img *image) bool {
		return img.Deleted || !req.GetEverybody() && img.Agent != "" && img.Agent != req.GetAgent() || !img.matches(only) ||
			!strings.HasPrefix(img.id, req.GetIdPrefix()) || !img.hasPrefix(req.GetNamePrefix()) ||
			req.GetArchitecture() != "" && req.GetArchitecture() != img.fixed.GetArchitecture()
	})
	slices.SortFunc(found, func(a, b *image) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.id, b.id)) })
	const maxConfigs = 8 << 20 // the response must fit in a message
	size := 0
	for i, img := range found {
		if size += proto.Size(img.fixed) + len(img.Names)*maxNameBytes; i == int(cmp.Or(req.GetLimit(), 200)) || size > maxConfigs {
			return images, true, nil
		}
		images = append(images, img.stored())
	}
	return images, false, nil
}

func (img *image) matches(r ref) bool {
	if r.named != nil {
		_, ok := img.Names[r.named.String()]
		return ok
	}
	return r.id == "" || r.id == img.id
}

func (img *image) hasPrefix(prefix string) bool {
	for _, n := range img.Names {
		if strings.HasPrefix(n.Text, prefix) {
			return true
		}
	}
	return prefix == ""
}

// Tag names an image for an agent. With a configuration it derives a new image.
func (s *Store) Tag(ctx context.Context, agent string, req *skerryv1.TagImageRequest) (*skerryv1.Image, error) {
	source, sourceErr := parseRef(req.GetImage(), fieldImage)
	named, err := parseName(req.GetName())
	if err = errors.Join(sourceErr, err, checkNewConfig(req.GetConfig())); err != nil {
		return nil, explain("", err)
	}
	if req.GetName() == "" && req.GetConfig() == nil {
		return nil, problem.Invalid("name", "give a name, a configuration or both", "is empty")
	}
	img, err := s.storing(ctx, agent, fieldImage, func(j *job) (*image, error) {
		if all := s.catalog.meanings(agent, source); len(all) > 0 {
			source = ref{id: all[0].id}
		}
		img := s.catalog.find(agent, source, j.holder)
		onlyRenames := img != nil && img.Agent == agent && req.GetConfig() == nil
		if !onlyRenames {
			if err := s.AdmitImage(ctx, agent); err != nil {
				return nil, err
			}
		}
		if img != nil && img.Loan != nil { // a name must keep all of its image
			if err := s.Borrower.Complete(ctx, img.id); err != nil {
				return nil, err
			}
			img = s.catalog.find(agent, ref{id: img.id}, j.holder)
		}
		if img != nil && req.GetConfig() == nil {
			img = img.edited()
			img.Agent, img.Names = agent, named.names(req.GetCache())
			return img, nil
		}
		d, err := s.draftOf(ctx, img, req.GetImage())
		if err != nil {
			return nil, err
		}
		return d.put(ctx, s.cas, req.GetConfig(), record{Agent: agent, Parent: img.id, Names: named.names(req.GetCache())})
	})
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}

// Adopt adds the image with that ID from a tree that another runner sent. The caller keeps the
// tree in the CAS meanwhile. agent is the owner, or "" for an image from a registry.
func (s *Store) Adopt(ctx context.Context, agent, id string, tree cas.Digest) (*skerryv1.Image, error) {
	var img *image
	err := s.working(ctx, agent, func(*job) (err error) {
		img, err = readImage(ctx, s.cas, tree)
		switch {
		case err != nil:
		case img.id != id || img.Agent != agent || img.Loan != nil:
			err = errOtherImage
		case agent != "": // any runner keeps a registry's image for others
			err = Variant{Store: s}.checkRuns(img)
		}
		if err == nil {
			img, err = s.catalog.addCopy(ctx, img)
		}
		return err
	})
	if err != nil {
		return nil, explain(fieldImage, err)
	}
	return img.message(), nil
}

// addCopy is add for an image from another runner. Its names can be outdated and still win, because that runner's
// clock is ahead. An image that may lose a name therefore counts as used, so that it stays until the leader restores the name.
func (c *catalog) addCopy(ctx context.Context, img *image) (*image, error) {
	c.mu.Lock()
	for text := range img.Names {
		if other := c.names[img.nameKey(text)]; other != nil && !other.evictable() {
			c.expect(other)
		}
	}
	c.mu.Unlock()
	return c.add(ctx, img)
}

// withWinningNames dates names that are given now after those that they replace, which can come from a runner with a faster clock.
func (c *catalog) withWinningNames(img *image) *image {
	next := img.edited()
	c.mu.Lock()
	defer c.mu.Unlock()
	for text, n := range next.Names {
		if other := c.names[img.nameKey(text)]; other != nil && !n.Given.After(other.Names[text].Given) {
			n.Given = other.Names[text].Given.Add(time.Nanosecond)
			next.Names[text] = n
		}
	}
	return next
}
