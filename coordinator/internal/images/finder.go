package images

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"

	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/routing"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Location says where an image is. It is not changed after it is returned.
type Location struct {
	// Image is the one that got the name last. It is nil if no runner has one.
	Image *skerryv1.Image
	// Holders maps each runner that has it to the architecture of its copy.
	Holders map[string]string
	// Pullable says that the name is a registry's, which may have other architectures.
	Pullable bool

	// outdated are the runners on which the name means an older image.
	outdated []string
	// pullers maps the runners that may pull the name to their architecture.
	pullers map[string]string
}

// At is the location of an image that only one runner has.
func At(runner string, image *skerryv1.Image) Location {
	return Location{Image: image, Holders: map[string]string{runner: image.GetArchitecture()}}
}

// Finder asks runners for their images.
type Finder struct {
	Links  links.Directory
	Router routing.InstanceRouter
}

// listing is one runner's response.
type listing struct {
	runner string
	*skerryv1.ListStoredImagesResponse
}

func (f Finder) list(ctx context.Context, runner string, req *skerryv1.ListStoredImagesRequest) (listing, error) {
	to, err := f.Router.Reach(req.GetAgent(), runner, "runner")
	if err != nil {
		return listing{}, err
	}
	res, err := routing.Forward(ctx, to, req, to.Link.ImageCopies.ListStoredImages, routing.Reads)
	if err != nil {
		return listing{}, err
	}
	return listing{runner, res.Msg}, nil
}

// Locate asks all connected runners for an image of the agent or a registry. It ignores
// those that fail, so the runner that gets the work reports a bad name.
func (f Finder) Locate(ctx context.Context, agent, ref string) Location {
	var asked []*raftlogv1.Workspace
	for _, link := range f.Links.All() {
		asked = append(asked, &raftlogv1.Workspace{Runner: link.Name})
	}
	listings, _, _ := routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (listing, error) {
		l, _ := f.list(ctx, at.GetRunner(), &skerryv1.ListStoredImagesRequest{Agent: agent, Image: ref})
		return l, nil
	})
	return locationOf(ref, listings)
}

// locationOf prefers the agent's own image to a registry's, and then the one that was named
// last. A registry's tag has one image for each architecture.
func locationOf(ref string, listings []listing) Location {
	at := Location{Holders: map[string]string{}, pullers: map[string]string{}}
	for _, l := range listings {
		if l.GetAllowed() {
			at.pullers[l.runner] = l.GetArchitecture()
		}
	}
	listings = slices.DeleteFunc(listings, func(l listing) bool { return len(l.GetImages()) == 0 })
	slices.SortStableFunc(listings, func(a, b listing) int {
		x, y := a.GetImages()[0], b.GetImages()[0]
		return cmp.Or(strings.Compare(y.GetImage().GetAgent(), x.GetImage().GetAgent()), namedAt(y, ref).Compare(namedAt(x, ref)))
	})
	if len(listings) > 0 {
		at.Image = listings[0].GetImages()[0].GetImage()
	}
	at.Pullable = at.Image.GetAgent() == "" && !strings.HasPrefix(ref, "sha256:")
	newest := map[string]string{} // by architecture
	for _, l := range listings {
		image := l.GetImages()[0].GetImage()
		architecture := image.GetArchitecture()
		if newest[architecture] == "" && (at.Pullable || image.GetId() == at.Image.GetId()) {
			newest[architecture] = image.GetId()
		}
		if image.GetId() == newest[architecture] {
			at.Holders[l.runner] = architecture
		} else {
			at.outdated = append(at.outdated, l.runner)
		}
	}
	return at
}

// normalized returns the form in which runners compare names.
func normalized(name string) string {
	if ref, err := reference.ParseDockerRef(name); err == nil {
		return ref.String()
	}
	return name
}

// namedAt returns when an image got a name, or the zero time.
func namedAt(s *skerryv1.StoredImage, name string) time.Time {
	name = normalized(name)
	i := slices.IndexFunc(s.GetImage().GetNames(), func(n string) bool { return normalized(n) == name })
	if i < 0 || i >= len(s.GetNamed()) {
		return time.Time{}
	}
	return s.GetNamed()[i].AsTime()
}
