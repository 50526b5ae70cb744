package images

import (
	"context"
	"io"
	"net/http"
	"slices"

	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/format/imagearchive"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// saving is one docker save. It joins the archives that runners have for single images.
type saving struct {
	catalog *catalog
	// ids has the ID of each of the entries.
	entries []imagearchive.Image
	ids     []string
}

func (s reader) save(w http.ResponseWriter, r *http.Request) error {
	names := r.URL.Query()["names"]
	if name := r.PathValue("name"); name != "" {
		names = []string{name}
	}
	if len(names) == 0 {
		return protocol.Errorf(http.StatusBadRequest, "names: is empty; name an image")
	}
	job := &saving{catalog: s.catalog}
	for _, text := range names {
		tags, err := job.expand(r.Context(), text)
		if err != nil {
			return err
		}
		for _, tag := range tags {
			if err := job.add(r, tag); err != nil {
				return err
			}
		}
	}
	return s.catalog.cluster.ServeArchive(w, r, func(to io.Writer) error { return job.write(r.Context(), to) })
}

// expand replaces a repository without a tag by all of its tags.
func (s *saving) expand(ctx context.Context, text string) (tags []string, _ error) {
	name, _ := familiar(text) // an ID need not be a name
	if text != repository(text) {
		return []string{text}, nil
	}
	all, err := s.catalog.all(ctx)
	for _, m := range all {
		tags = append(tags, slices.DeleteFunc(repoTags(m), func(tag string) bool { return repository(tag) != repository(name) })...)
	}
	if len(tags) == 0 {
		tags = []string{text}
	}
	slices.Sort(tags)
	return tags, err
}

// add gives the image a name in the archive only if text is one.
func (s *saving) add(r *http.Request, text string) error {
	m, err := s.catalog.forRequest(r, text)
	if err != nil {
		return err
	}
	if err := checkPlatform(r, m.Architecture); err != nil {
		return err
	}
	var index []imagearchive.Image
	err = s.read(r.Context(), m.Id, func(archive io.Reader) (err error) {
		index, err = imagearchive.ReadIndex(archive)
		return err
	})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.entries, func(e imagearchive.Image) bool { return e.Manifest.Digest == index[0].Manifest.Digest })
	if i < 0 {
		i = len(s.entries)
		s.entries = append(s.entries, index[0])
		s.ids = append(s.ids, m.Id)
	}
	if name, _ := familiar(text); slices.Contains(repoTags(m), name) && !slices.Contains(s.entries[i].RepoTags, name) {
		s.entries[i].RepoTags = append(s.entries[i].RepoTags, name)
	}
	return nil
}

func (s *saving) write(ctx context.Context, to io.Writer) error {
	out, err := imagearchive.NewWriter(to, s.entries...)
	if err != nil {
		return err
	}
	for _, id := range s.ids {
		if err := s.read(ctx, id, out.CopyBlobs); err != nil {
			return err
		}
		s.catalog.event(events.ActionSave, id, id)
	}
	return out.Close()
}

// read downloads as much of an image as use reads.
func (s *saving) read(ctx context.Context, id string, use func(io.Reader) error) error {
	archive := instanceio.Pipe(func(to io.Writer) error {
		return protocol.Receive(ctx, s.catalog.cluster.API.Contents.DownloadImage, &skerryv1.DownloadImageRequest{Image: id}, func(part *skerryv1.DownloadImageResponse) error {
			_, err := to.Write(part.Data)
			return err
		})
	})
	defer archive.Close()
	return use(archive)
}
