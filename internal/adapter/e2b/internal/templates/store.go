package templates

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// settingsLabel holds a template's settings in its image. The user, the working directory and
// the variables are the image's own.
const settingsLabel = "skerry.e2b.template"

type settings struct {
	Build    string    `json:"build"`
	Created  time.Time `json:"created"`
	CPUs     float64   `json:"cpus,omitempty"`
	MemoryMB uint64    `json:"memoryMB,omitempty"`
	Start    string    `json:"start,omitempty"`
	Ready    string    `json:"ready,omitempty"`
	// StartUser and StartDir are those of the template from which the commands are inherited.
	StartUser string `json:"startUser,omitempty"`
	StartDir  string `json:"startDir,omitempty"`
	// Environment is inherited from a sandbox, or from a template of the operator's.
	Environment string `json:"environment,omitempty"`
	// Sandbox is what a snapshot was taken of.
	Sandbox string `json:"sandbox,omitempty"`
}

// label decodes a label. An agent can name any image, so one without it has the zero value.
func label[T any](image *skerryv1.Image, key string) (value T) {
	_ = json.Unmarshal([]byte(image.GetConfig().GetLabels()[key]), &value)
	return value
}

func setLabel(config *skerryv1.ImageConfig, key string, value any) {
	text, _ := json.Marshal(value) // it has strings, numbers and times
	labels := map[string]string{}
	maps.Copy(labels, config.Labels)
	labels[key] = string(text)
	config.Labels = labels
}

// stored is one build or snapshot of a template.
type stored struct {
	settings
	image *skerryv1.Image
}

func storedOf(image *skerryv1.Image) stored {
	s := stored{label[settings](image, settingsLabel), image}
	if !isBuildID(s.Build) {
		s.Build, s.Created = "00000000-0000-0000-0000-000000000000", image.GetCreated().AsTime()
	}
	return s
}

// suffixes returns the rest of those names of an image or build that start with prefix.
func suffixes(named interface{ GetNames() []string }, prefix string) []string {
	all := []string{}
	for _, text := range named.GetNames() {
		if rest, ok := strings.CutPrefix(text, prefix); ok {
			all = append(all, rest)
		}
	}
	return all
}

// store keeps the caller's templates as images.
type store struct{ api *client.Client }

func (s store) images() skerryv1connect.ImageServiceClient {
	return skerryv1connect.NewImageServiceClient(s.api.Connection())
}

// retry repeats an action while a daemon is unreachable.
func retry(ctx context.Context, action func() error) error {
	_, err := instanceio.Retry(ctx, func(bool) (struct{}, error) { return struct{}{}, action() })
	return err
}

// find returns the caller's own image of that name, or nil. A name that is expected to
// exist, such as a build's, is not reported as missing while a runner is unreachable.
func (s store) find(ctx context.Context, text string, expected bool) (*skerryv1.Image, error) {
	return instanceio.Retry(ctx, func(bool) (*skerryv1.Image, error) {
		res, err := s.images().ListImages(ctx, connect.NewRequest(&skerryv1.ListImagesRequest{Image: text}))
		switch {
		case err != nil:
			return nil, err
		case len(res.Msg.Images) > 0 && res.Msg.Images[0].Agent != "":
			return res.Msg.Images[0], nil
		case expected && len(res.Msg.UnreachableRunners) > 0:
			return nil, problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "try again, or build the template again",
				"no connected runner has the build, and %s is unreachable", res.Msg.UnreachableRunners[0]).Retry()
		}
		return nil, nil //nolint:nilnil // a miss is no error
	})
}

// get is find for a tag or build that must exist.
func (s store) get(ctx context.Context, n name, tag string) (stored, error) {
	image, err := s.find(ctx, n.image(tag), isBuildID(tag))
	if image == nil {
		return stored{}, cmp.Or(err, noTag(n, tag))
	}
	return storedOf(image), nil
}

// noTag has the words "does not exist", at which Harbor waits for the build.
func noTag(n name, tag string) error {
	return protocol.Errorf(http.StatusNotFound, "tag '%s' does not exist for template '%s'; build the template, or wait for its build", cmp.Or(tag, defaultTag), n)
}

// list returns the caller's images that have a name with the prefix, newest first.
func (s store) list(ctx context.Context, prefix string) ([]*skerryv1.Image, error) {
	res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.ListImagesResponse], error) {
		return s.images().ListImages(ctx, connect.NewRequest(&skerryv1.ListImagesRequest{NamePrefix: prefix, Limit: 1000}))
	})
	if err != nil {
		return nil, err
	}
	images := res.Msg.Images
	if res.Msg.Truncated { // older runners ignore IdPrefix, so divide the names by their next character
		for _, next := range "abcdefghijklmnopqrstuvwxyz0123456789-_.:" {
			part, err := s.list(ctx, prefix+string(next))
			if err != nil {
				return nil, err
			}
			images = append(images, part...)
		}
	}
	images = slices.DeleteFunc(images, func(m *skerryv1.Image) bool { return m.Agent == "" || len(suffixes(m, prefix)) == 0 })
	slices.SortFunc(images, func(a, b *skerryv1.Image) int {
		return cmp.Or(b.Created.AsTime().Compare(a.Created.AsTime()), cmp.Compare(a.Id, b.Id))
	})
	return slices.CompactFunc(images, func(a, b *skerryv1.Image) bool { return a.Id == b.Id }), nil
}

// tagged returns the images of a template's tags, of which it has at least one.
func (s store) tagged(ctx context.Context, n name) ([]*skerryv1.Image, error) {
	images, err := s.list(ctx, n.tagged())
	if err == nil && len(images) == 0 {
		return nil, notFound(n)
	}
	return images, err
}

func notFound(n name) error {
	return protocol.Errorf(http.StatusNotFound, "template '%s' not found; build it first", n)
}

func (s store) assign(ctx context.Context, image string, n name, tags []string) error {
	for _, tag := range tags {
		if _, err := call(ctx, s.images().TagImage, &skerryv1.TagImageRequest{Image: image, Name: n.image(tag)}); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes a name or an image, unless it is gone.
func (s store) remove(ctx context.Context, text string) error {
	_, err := s.images().DeleteImage(ctx, connect.NewRequest(&skerryv1.DeleteImageRequest{Image: text}))
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// removeAll deletes the names with a prefix.
func (s store) removeAll(ctx context.Context, prefix string) (count int, _ error) {
	images, err := s.list(ctx, prefix)
	for _, image := range images {
		for _, rest := range suffixes(image, prefix) {
			if err := s.remove(ctx, prefix+rest); err != nil {
				return count, err
			}
			count++
		}
	}
	return count, err
}
