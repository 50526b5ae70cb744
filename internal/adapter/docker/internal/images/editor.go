package images

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// editor adds and removes names.
type editor struct{ catalog *catalog }

func (s editor) tag(w http.ResponseWriter, r *http.Request) error {
	name, err := newName(r.URL.Query().Get("repo"), r.URL.Query().Get("tag"))
	if err != nil {
		return err
	}
	m, err := s.catalog.lastPulled(r.Context(), r.PathValue("name"))
	if err != nil {
		return err
	}
	if err := s.addName(r.Context(), m.Id, name); err != nil {
		return err
	}
	s.catalog.event(events.ActionTag, m.Id, name)
	return protocol.Done(w, http.StatusCreated, nil)
}

func (s editor) addName(ctx context.Context, id, name string) error {
	_, err := protocol.Call(ctx, s.catalog.cluster.API.Images.TagImage, &skerryv1.TagImageRequest{Image: id, Name: name, Cache: isStep(name)})
	return err
}

func (s editor) remove(w http.ResponseWriter, r *http.Request) error {
	ctx, text, force := r.Context(), r.PathValue("name"), protocol.Bool(r, "force")
	name, _ := familiar(text) // an ID need not be a name
	absent, err := s.absentID(ctx, name)
	if err != nil {
		return err
	}
	if absent != "" && (force || s.catalog.inUse(absent) == "") {
		return s.removeAbsent(w, r, absent, name)
	}
	m, err := s.catalog.whole(ctx, text)
	if err != nil {
		return err
	}
	if err := checkPlatform(r, m.Architecture); err != nil {
		return err
	}
	names := ownNames(m)
	byName := slices.Contains(names, name)
	if byName {
		names = []string{name}
	}
	user := s.catalog.inUse(m.Id)
	const conflict = "conflict: unable to delete %s (must be forced) - image is %s"
	switch {
	case !force && slices.ContainsFunc(names, func(name string) bool { return repository(name) != repository(names[0]) }):
		return protocol.Errorf(http.StatusConflict, conflict, text, "referenced in multiple repositories")
	case user == "" && !byName:
		names = append(names, m.Id)
	case user == "" || len(names) < len(ownNames(m)):
	case !force:
		return protocol.Errorf(http.StatusConflict, conflict, text, "being used by container "+shortID(user))
	default: // the container may not have its instance yet
		if err := s.addName(ctx, m.Id, instanceio.CachePrefix+shortID(m.Id)); err != nil {
			return err
		}
	}
	out, err := s.drop(ctx, m, names, new(uint64))
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, out)
}

// absentID returns the ID that a name means if no connected runner has that image, and otherwise "".
func (s editor) absentID(ctx context.Context, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	res, err := protocol.Call(ctx, s.catalog.cluster.API.Images.ListImages, &skerryv1.ListImagesRequest{Image: name, Limit: 1})
	return res.GetMissingId(), err
}

// removeAbsent removes the name of such an image. Its runner drops the name when it returns.
func (s editor) removeAbsent(w http.ResponseWriter, r *http.Request, id, name string) error {
	if err := s.delete(r.Context(), &skerryv1.DeleteImageRequest{Image: name}, new(uint64)); err != nil {
		return err
	}
	s.catalog.hidden.Store(name, true)
	s.catalog.event(events.ActionUnTag, id, name)
	return protocol.JSON(w, http.StatusOK, []image.DeleteResponse{{Untagged: name}})
}

// drop removes names of an image, among which its ID stands for all. It adds to freed.
func (s editor) drop(ctx context.Context, m *skerryv1.Image, names []string, freed *uint64) ([]image.DeleteResponse, error) {
	out := []image.DeleteResponse{}
	for _, name := range names {
		err := s.delete(ctx, &skerryv1.DeleteImageRequest{Image: name}, freed)
		shared := isShared(err)
		if err != nil && !shared {
			return nil, err
		}
		if shared || name != m.Id && !isStep(name) { // the agent's name can cover a registry's
			s.catalog.hidden.Store(name, true)
		}
		if name != m.Id {
			s.catalog.event(events.ActionUnTag, m.Id, name)
			out = append(out, image.DeleteResponse{Untagged: name})
		}
	}
	left, err := s.catalog.withID(ctx, strings.TrimPrefix(m.Id, idPrefix))
	if left != nil || err != nil {
		return out, err
	}
	s.catalog.event(events.ActionDelete, m.Id, m.Id)
	return append(out, image.DeleteResponse{Deleted: m.Id}), s.release(ctx, m, freed)
}

// release follows the removal of an image's last name. A registry's copy may still be hidden behind it.
func (s editor) release(ctx context.Context, m *skerryv1.Image, freed *uint64) error {
	if m.Parent != "" {
		return nil
	}
	err := s.delete(ctx, &skerryv1.DeleteImageRequest{Image: m.Id, Release: true}, freed)
	if isShared(err) {
		s.catalog.cluster.Warn("on an older cluster, removing an image from a registry only hides it; runners evict unused images")
		return nil
	}
	return err
}

func isShared(err error) bool {
	return connect.CodeOf(err) == connect.CodePermissionDenied && problem.Of(err).GetField() == "image"
}

// delete accepts an image that is already gone.
func (s editor) delete(ctx context.Context, req *skerryv1.DeleteImageRequest, freed *uint64) error {
	res, err := protocol.Call(ctx, s.catalog.cluster.API.Images.DeleteImage, req)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	*freed += res.GetFreedBytes()
	if req.Reclaim && (len(res.GetUnmeasuredRunners()) > 0 || problem.Of(err).GetField() == "image") {
		s.catalog.cluster.Warn("the reclaimed space leaves out what older daemons free; upgrade the cluster")
		return nil
	}
	return err
}
