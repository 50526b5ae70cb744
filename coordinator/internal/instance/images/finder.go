package images

import (
	"context"
	"slices"
	"time"

	"github.com/distribution/reference"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Finder asks runners for their images.
type Finder struct {
	Links  links.Directory
	Router routing.InstanceRouter
	Index  *Index
}

// listing is one runner's response.
type listing struct {
	runner string
	*skerryv1.ListStoredImagesResponse
}

func (l listing) hasImages() bool { return len(l.GetImages()) > 0 }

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

// Responses say what a name means on the runners that are not indexed.
type Responses struct {
	seen []sighting
	// pullers maps the runners that may pull the name to their architecture.
	pullers map[string]string
}

// Found reports whether one of the runners has an image with the name.
func (r Responses) Found() bool { return len(r.seen) > 0 }

// Ask asks the runners that are not indexed for an image of the agent or a registry. It ignores
// those that fail, so the runner that gets the work reports a bad name.
func (f Finder) Ask(ctx context.Context, agent, ref string) Responses {
	ref = f.Index.Resolve(agent, ref)
	var asked []*raftlogv1.Workspace
	for _, runner := range f.Index.unindexedRunners() {
		asked = append(asked, &raftlogv1.Workspace{Runner: runner})
	}
	listings, _, _ := routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (listing, error) {
		l, _ := f.list(ctx, at.GetRunner(), &skerryv1.ListStoredImagesRequest{Agent: agent, Image: ref})
		return l, nil
	})
	return responsesOf(ref, listings)
}

// Describe returns an image of a runner, or nil if it has none or fails.
func (f Finder) Describe(ctx context.Context, agent, ref, runner string) *skerryv1.Image {
	l, err := f.list(ctx, runner, &skerryv1.ListStoredImagesRequest{Agent: agent, Image: ref})
	if err != nil || len(l.GetImages()) == 0 {
		return nil
	}
	return l.GetImages()[0].GetImage()
}

func responsesOf(ref string, listings []listing) Responses {
	r := Responses{pullers: map[string]string{}}
	for _, l := range listings {
		if l.GetAllowed() {
			r.pullers[l.runner] = l.GetArchitecture()
		}
		for _, stored := range l.GetImages() {
			m := stored.GetImage()
			r.seen = append(r.seen, sighting{l.runner, &indexedImage{id: m.GetId(), agent: m.GetAgent(), architecture: m.GetArchitecture()}, namedAt(stored, ref)})
		}
	}
	return r
}

// normalized returns the form in which runners compare names.
func normalized(name string) string {
	if isID(name) {
		return name
	}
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
