package templates

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// alias reports whether a sandbox can be created from a template, so one whose first build is running does not exist.
func (s *server) alias(w http.ResponseWriter, r *http.Request, n name, tag string) (err error) {
	configured := tag == "" && s.configured(string(n)) != nil
	if tag != "" {
		_, err = s.get(r.Context(), n, tag)
	} else if !configured {
		_, err = s.tagged(r.Context(), n)
	}
	if err == nil {
		protocol.Respond(w, http.StatusOK, map[string]any{"templateID": n, "public": configured})
	}
	return err
}

func (s *server) listTags(w http.ResponseWriter, r *http.Request, n name, _ string) error {
	images, err := s.tagged(r.Context(), n)
	if err != nil {
		return err
	}
	var all []map[string]any
	for _, image := range images {
		for _, tag := range suffixes(image, n.tagged()) {
			all = append(all, map[string]any{"tag": tag, "buildID": storedOf(image).Build, "createdAt": image.Created.AsTime()})
		}
	}
	protocol.Respond(w, http.StatusOK, all)
	return nil
}

func (s *server) assignTags(w http.ResponseWriter, r *http.Request) error {
	var req struct {
		Target string   `json:"target"`
		Tags   []string `json:"tags"`
	}
	err := protocol.Decode(r, &req)
	n, tag, badName := parseName("target", req.Target)
	tags, badTags := someTags(req.Tags)
	if err = cmp.Or(err, badName, badTags); err != nil {
		return err
	}
	target, err := s.get(r.Context(), n, tag)
	if err == nil {
		err = s.assign(r.Context(), target.image.Id, n, tags)
	}
	if err == nil {
		protocol.Respond(w, http.StatusCreated, map[string]any{"tags": tags, "buildID": target.Build})
	}
	return err
}

func someTags(texts []string) ([]string, error) {
	if len(texts) == 0 {
		return nil, protocol.Errorf(http.StatusBadRequest, "tags: the list is empty; send at least one")
	}
	return parseTags(texts)
}

func (s *server) removeTags(w http.ResponseWriter, r *http.Request) error {
	var req struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
	}
	err := protocol.Decode(r, &req)
	n, _, badName := parseName("name", req.Name)
	tags, badTags := someTags(req.Tags)
	if err = cmp.Or(err, badName, badTags); err != nil {
		return err
	}
	if _, err := s.tagged(r.Context(), n); err != nil {
		return err
	}
	for _, tag := range tags {
		if err := s.remove(r.Context(), n.image(tag)); err != nil {
			return err
		}
	}
	protocol.Respond(w, http.StatusNoContent, nil)
	return nil
}

// delete removes a template with all its builds. A snapshot's id has a tag, and then only that is removed.
func (s *server) delete(w http.ResponseWriter, r *http.Request, n name, tag string) error {
	ctx := r.Context()
	if tag != "" {
		old, err := s.get(ctx, n, tag)
		if err == nil {
			err = s.remove(ctx, n.image(tag))
		}
		if err == nil && len(suffixes(old.image, n.tagged())) == 1 {
			err = s.remove(ctx, n.image(old.Build))
		}
		return noContent(w, err)
	}
	records, err := s.removeRecords(ctx, n)
	if err != nil {
		return err
	}
	builds, err := s.removeAll(ctx, n.cached())
	if err != nil {
		return err
	}
	tags, err := s.removeAll(ctx, n.tagged())
	if err == nil && records+builds+tags == 0 {
		return notFound(n)
	}
	return noContent(w, err)
}

func noContent(w http.ResponseWriter, err error) error {
	if err == nil {
		protocol.Respond(w, http.StatusNoContent, nil)
	}
	return err
}

type buildInfo struct {
	Build    string    `json:"buildID"`
	Status   string    `json:"status"`
	Created  time.Time `json:"createdAt"`
	Updated  time.Time `json:"updatedAt"`
	CPUs     float64   `json:"cpuCount"`
	MemoryMB uint64    `json:"memoryMB"`
	Tags     []string  `json:"tags"`
}

func infoOf(n name, image *skerryv1.Image) buildInfo {
	s := storedOf(image)
	return buildInfo{s.Build, ready, s.Created, image.Created.AsTime(), math.Ceil(s.CPUs), s.MemoryMB, suffixes(image, n.tagged())}
}

// describe returns a template with the images of its tags, newest first. Sandboxes are not counted.
func describe(n name, images []*skerryv1.Image) map[string]any {
	d := map[string]any{"templateID": n, "names": []name{n}, "public": false, "isDefault": false, "buildStatus": ready, "buildCount": len(images),
		"createdAt": images[len(images)-1].Created.AsTime(), "updatedAt": images[0].Created.AsTime(), "createdBy": nil, "lastSpawnedAt": nil, "spawnCount": 0}
	for _, image := range images {
		if slices.Contains(image.Names, n.image(defaultTag)) {
			d["defaultBuild"] = infoOf(n, image)
		}
	}
	return d
}

func (s *server) info(w http.ResponseWriter, r *http.Request, n name, _ string) error {
	images, err := s.tagged(r.Context(), n)
	if err == nil {
		protocol.Respond(w, http.StatusOK, describe(n, images))
	}
	return err
}

func (s *server) listTemplates(w http.ResponseWriter, r *http.Request) error {
	images, err := s.list(r.Context(), namespace)
	if err != nil {
		return err
	}
	byName := map[name][]*skerryv1.Image{}
	for _, image := range images {
		for _, rest := range suffixes(image, namespace) {
			if n, _, err := parseName("", rest); err == nil && !slices.Contains(byName[n], image) && storedOf(image).Sandbox == "" {
				byName[n] = append(byName[n], image)
			}
		}
	}
	var all []map[string]any
	for _, n := range slices.Sorted(maps.Keys(byName)) {
		d, newest := describe(n, byName[n]), infoOf(n, byName[n][0])
		maps.Copy(d, map[string]any{"aliases": []name{n}, "buildID": newest.Build, "cpuCount": newest.CPUs, "memoryMB": newest.MemoryMB,
			"diskSizeMB": byName[n][0].SizeBytes >> 20, "envdVersion": protocol.EnvdVersion})
		all = append(all, d)
	}
	return respondPage(w, r, all)
}

// builds returns a template's builds that have an image or a record, newest first.
func (s *server) builds(ctx context.Context, n name) ([]buildInfo, error) {
	records, err := s.listRecords(ctx, n)
	if err != nil {
		return nil, err
	}
	cached, err := s.list(ctx, n.cached())
	if err != nil {
		return nil, err
	}
	images, err := s.list(ctx, n.tagged())
	byID := map[string]buildInfo{}
	for _, image := range cached {
		if len(suffixes(image, n.releasedRecord(""))) > 0 {
			info := releasedRecordOf(image).info()
			byID[info.Build] = info
		} else if build := storedOf(image).Build; byID[build].Build == "" {
			byID[build] = infoOf(n, image)
		}
	}
	for _, b := range records {
		own := settingsOf(b)
		byID[own.Build] = buildInfo{own.Build, statuses[b.State], own.Created, cmp.Or(b.Finished, b.Created).AsTime(), own.CPUs, own.MemoryMB, []string{}}
	}
	for _, image := range images {
		byID[storedOf(image).Build] = infoOf(n, image)
	}
	if err == nil && len(byID) == 0 {
		return nil, notFound(n)
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b buildInfo) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.Build, b.Build)) }), err
}

func (s *server) listBuilds(w http.ResponseWriter, r *http.Request, n name, _ string) error {
	all, err := s.builds(r.Context(), n)
	if err != nil {
		return err
	}
	passes := func(parameter string, values ...string) bool {
		wanted := strings.Join(r.URL.Query()[parameter], ",")
		return wanted == "" || slices.ContainsFunc(strings.Split(strings.ToLower(wanted), ","), func(v string) bool { return slices.Contains(values, v) })
	}
	return respondPage(w, r, slices.DeleteFunc(all, func(b buildInfo) bool { return !passes("statuses", b.Status) || !passes("tags", b.Tags...) }))
}
