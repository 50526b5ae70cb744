package console

import (
	"cmp"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// listedImages is the most that the API returns.
const listedImages = 1000

type imagesData struct {
	*skerryv1.ListImagesResponse
	// Largest is the part of Images that is shown.
	Largest []*skerryv1.Image
}

// imagesPage lists all agents' images for an admin, and otherwise those that the visitor can use.
func imagesPage(v *visit) (any, error) {
	list, err := call(v, v.api.images.ListImages, &skerryv1.ListImagesRequest{Everybody: v.Admin(), Runner: strings.TrimSpace(v.Query("runner")), Limit: listedImages})
	if err != nil {
		return nil, err
	}
	if agent := strings.TrimSpace(v.Query("agent")); agent != "" {
		list.Images = slices.DeleteFunc(list.Images, func(m *skerryv1.Image) bool { return m.Agent != agent })
	}
	slices.SortStableFunc(list.Images, func(a, b *skerryv1.Image) int { return cmp.Compare(b.OwnBytes, a.OwnBytes) })
	return imagesData{list, list.Images[:min(len(list.Images), rowsPerPage)]}, nil
}
