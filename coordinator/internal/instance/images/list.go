package images

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultPage = 200
	maxPage     = 1000
)

// ListImages implements ImageServiceHandler.
func (s Service) ListImages(ctx context.Context, req *connect.Request[skerryv1.ListImagesRequest]) (*connect.Response[skerryv1.ListImagesResponse], error) {
	caller, m := auth.Caller(ctx), req.Msg
	asked, err := s.listed(caller, m)
	if err != nil {
		return nil, err
	}
	architecture, err := platform.Parse("platform", m.GetPlatform())
	if err != nil {
		return nil, err
	}
	ask := &skerryv1.ListStoredImagesRequest{Agent: caller.Subject, Everybody: m.GetEverybody(), Image: m.GetImage(), Limit: cmp.Or(m.GetLimit(), defaultPage),
		NamePrefix: m.GetNamePrefix(), IdPrefix: m.GetIdPrefix(), Architecture: architecture}
	index, name := s.Finder.Index, normalized(m.GetImage())
	lookup := m.GetImage() != "" && !m.GetEverybody()
	if record := index.resolve(caller.Subject, name); lookup && record.GetImageId() != "" {
		ask.Image = record.GetImageId()
	} else if lookup && record != nil { // a runner may still have the deleted name
		ask.Agent = ""
	}
	listings, missing, err := routing.FanOut(ctx, asked, m.GetRunner() == "", func(ctx context.Context, at *raftlogv1.Workspace) (listing, error) {
		return s.Finder.list(ctx, at.GetRunner(), ask)
	})
	if err != nil {
		return nil, err
	}
	var waiting string
	for _, l := range listings {
		waiting = cmp.Or(waiting, l.GetPullWaitingFor())
	}
	if lookup {
		asked := normalized(ask.GetImage())
		dropOutdated(listings, newest(asked, index.withoutSuperseded(asked, responsesOf(asked, listings).seen)))
	}
	counts := func(runner string) bool { return m.GetRunner() == "" && caller.Allows(runner) }
	images := merge(listings, func(image *skerryv1.Image, name indexedName) bool { return index.hasMoved(image, name, counts) })
	images = slices.DeleteFunc(images, func(image *skerryv1.Image) bool {
		return !strings.HasPrefix(image.GetId(), m.GetIdPrefix()) || architecture != "" && architecture != image.GetArchitecture()
	})
	out := &skerryv1.ListImagesResponse{Images: images[:min(len(images), int(ask.GetLimit()))], UnreachableRunners: missing, PullWaitingFor: waiting,
		Truncated: len(images) > int(ask.GetLimit()) || slices.ContainsFunc(listings, listing.GetTruncated)}
	if isNamed := lookup && ask.GetImage() != m.GetImage(); isNamed && !slices.ContainsFunc(listings, listing.hasImages) {
		out.MissingId = ask.GetImage()
		if whole, _ := index.copiesOf(caller.Subject, out.MissingId); whole == "" {
			out.UnreachableHolder = index.absentHolder(caller.Subject, out.MissingId)
		}
	}
	for _, image := range out.Images {
		s.addRecordedNames(image)
		if image.GetAgent() != "" && image.GetAgent() != caller.Subject {
			image.Config = nil // its variables can be secrets
		}
	}
	return connect.NewResponse(out), nil
}

// addRecordedNames adds the names that the listed copies of an image lack.
func (s Service) addRecordedNames(image *skerryv1.Image) {
	listed := map[string]bool{}
	for _, text := range image.GetNames() {
		listed[normalized(text)] = true
	}
	for _, r := range s.Store.Read().NamesOfImage(image.GetAgent(), image.GetId()) {
		if !listed[r.GetName()] && s.Finder.Index.resolve(r.GetAgent(), r.GetName()).GetImageId() == image.GetId() {
			image.Names = append(image.Names, r.GetText())
		}
	}
	slices.Sort(image.Names)
}

// dropOutdated leaves only the images that a name means now.
func dropOutdated(listings []listing, at Location) {
	for _, l := range listings {
		l.Images = slices.DeleteFunc(l.GetImages(), func(stored *skerryv1.StoredImage) bool {
			current := at.current[stored.GetImage().GetArchitecture()]
			return current == nil || current.id != stored.GetImage().GetId()
		})
	}
}

// listed checks a request and returns the runners to ask.
func (s Service) listed(caller auth.Identity, m *skerryv1.ListImagesRequest) (asked []*raftlogv1.Workspace, _ error) {
	view := s.Store.Read()
	switch {
	case m.GetEverybody() && caller.Role != skerryv1.RoleAdmin:
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the images of all agents")
	case m.GetLimit() > maxPage:
		return nil, problem.Limit("limit", "1000 images", "request fewer, or name an image or a runner")
	case m.GetRunner() != "":
		return []*raftlogv1.Workspace{{Runner: m.GetRunner()}}, routing.CheckRunner(view, caller, m.GetRunner(), "runner")
	}
	return runnersToList(view, s.Finder.Links, caller, (*links.Link).KnowsInstances), nil
}

// runnersToList returns the caller's runners that have a feature, and the permanent ones that are down.
func runnersToList(view state.Reader, connected links.Directory, caller auth.Identity, knows func(*links.Link) bool) (asked []*raftlogv1.Workspace) {
	for _, r := range view.Runners() {
		link := connected.Get(r.GetName())
		if caller.Allows(r.GetName()) && (link != nil && knows(link) || link == nil && view.Pilot(r.GetName()) == nil) {
			asked = append(asked, &raftlogv1.Workspace{Runner: r.GetName()})
		}
	}
	return asked
}

// merge joins the copies of each image, newest first. A name stays with the image that got it last,
// unless moved reports that it means another.
func merge(listings []listing, moved func(*skerryv1.Image, indexedName) bool) (images []*skerryv1.Image) {
	type imageKey struct{ agent, id string }
	type nameKey struct{ agent, name, architecture string }
	type claim struct {
		image *skerryv1.Image
		text  string
		given time.Time
	}
	merged, claims := map[imageKey]*skerryv1.Image{}, map[nameKey]claim{}
	for _, l := range listings {
		for _, stored := range l.GetImages() {
			found := cmp.Or(stored.GetImage(), &skerryv1.Image{})
			key, names := imageKey{found.GetAgent(), found.GetId()}, found.GetNames()
			if merged[key] == nil {
				found.Names, found.Runners, found.IncompleteOn = nil, nil, nil
				merged[key], images = found, append(images, found)
			}
			image := merged[key]
			image.Runners = append(image.Runners, l.runner)
			if stored.GetTree() == "" {
				image.IncompleteOn = append(image.IncompleteOn, l.runner)
			}
			if found.GetLastUsed().AsTime().After(image.GetLastUsed().AsTime()) {
				image.LastUsed = found.GetLastUsed()
			}
			for i, text := range names[:min(len(names), len(stored.GetNamed()))] {
				name, given := nameKey{agent: key.agent, name: normalized(text)}, stored.GetNamed()[i].AsTime()
				if key.agent == "" {
					name.architecture = image.GetArchitecture()
				}
				if given.After(claims[name].given) {
					claims[name] = claim{image, text, given}
				}
			}
		}
	}
	for key, c := range claims {
		if !moved(c.image, indexedName{name: key.name, given: c.given}) {
			c.image.Names = append(c.image.Names, c.text)
		}
	}
	slices.SortFunc(images, func(a, b *skerryv1.Image) int {
		return cmp.Or(b.GetCreated().AsTime().Compare(a.GetCreated().AsTime()), strings.Compare(a.GetId(), b.GetId()))
	})
	return images
}
