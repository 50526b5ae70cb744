package images

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// siteLife is how long the architectures of the listener's runners are remembered.
const siteLife = 10 * time.Second

// knownSite saves each new container a call.
type knownSite struct {
	mu    sync.Mutex
	site  imagebuild.Site
	asked time.Time
}

func (k *knownSite) get(ctx context.Context, c *protocol.Cluster) (imagebuild.Site, error) {
	k.mu.Lock()
	site, asked := k.site, k.asked
	k.mu.Unlock()
	if len(site.Native) > 0 && time.Since(asked) < siteLife {
		return site, nil
	}
	b := imagebuild.Builder{API: c.API, Runner: c.Runner}
	site, err := instanceio.Retry(ctx, func(bool) (imagebuild.Site, error) { return b.Site(ctx) })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.site, k.asked = site, time.Now()
	return site, err
}

// Requested returns the architecture of a request's platform, which is text or JSON. It is "" without one.
func Requested(r *http.Request) (architecture string, _ error) {
	for _, text := range slices.Concat(r.URL.Query()["platform"], r.URL.Query()["platforms"]) {
		var p ocispec.Platform
		if json.Unmarshal([]byte(text), &p) == nil {
			text = strings.TrimSuffix(p.OS+"/"+p.Architecture, "/")
		}
		next, err := platform.Parse("platform", text)
		if err != nil {
			return "", protocol.Errorf(http.StatusBadRequest, "invalid platform %.64q: unknown operating system or architecture; use linux/amd64 or linux/arm64", text)
		}
		if architecture != "" && next != architecture {
			return "", protocol.Unsupported("several platforms in one request", "name one")
		}
		architecture = next
	}
	return architecture, nil
}

// checkPlatform refuses a request for another platform than an image's.
func checkPlatform(r *http.Request, architecture string) error {
	asked, err := Requested(r)
	if asked != "" && architecture != "" && asked != architecture {
		return protocol.Errorf(http.StatusNotFound, "no matching manifest for linux/%s: the image's platform is linux/%s", asked, architecture)
	}
	return err
}

// variants returns the stored images of a registry's name, given one of them. It returns nil if text means only that one.
func (c *catalog) variants(ctx context.Context, text string, one *skerryv1.Image) ([]*skerryv1.Image, error) {
	name, _ := familiar(text) // an ID need not be a name
	if one.Agent != "" || !slices.Contains(one.Names, name) || strings.HasSuffix(name, one.Id) {
		return nil, nil
	}
	found, _, err := c.page(ctx, name, "")
	return found, err
}

// forRequest is whole for the platform of a request.
func (c *catalog) forRequest(r *http.Request, text string) (*skerryv1.Image, error) {
	asked, err := Requested(r)
	if err != nil {
		return nil, err
	}
	m, err := c.whole(r.Context(), text)
	if err != nil || asked == "" || asked == m.Architecture {
		return m, err
	}
	all, err := c.variants(r.Context(), text, m)
	return cmp.Or(imagebuild.VariantFor(all, asked), m), err
}

// FindVariant is Find for a container. Without an architecture, it never returns a foreign variant
// of a tag that has a native one. With one, it returns another if that one is not stored.
func (s *Images) FindVariant(ctx context.Context, text, architecture string) (*skerryv1.Image, error) {
	return s.catalog.findVariant(ctx, text, architecture)
}

// lastPulled prefers the variant that this listener has pulled, as Docker's tag would. Another agent's pull has no effect on it.
func (c *catalog) lastPulled(ctx context.Context, text string) (*skerryv1.Image, error) {
	name, _ := familiar(text) // an ID need not be a name
	stored, _ := c.pulled.Load(name)
	architecture, _ := stored.(string)
	return c.findVariant(ctx, text, architecture)
}

func (c *catalog) findVariant(ctx context.Context, text, architecture string) (*skerryv1.Image, error) {
	m, err := c.find(ctx, text)
	if err != nil || m.Agent != "" || m.Architecture == architecture {
		return m, err
	}
	site, err := c.site.get(ctx, c.cluster)
	if err != nil || architecture == "" && slices.Contains(site.Native, m.Architecture) {
		return m, err
	}
	all, err := c.variants(ctx, text, m)
	if err != nil || len(all) == 0 || architecture != "" {
		return cmp.Or(imagebuild.VariantFor(all, architecture), m), err
	}
	return instanceio.Retry(ctx, func(bool) (*skerryv1.Image, error) {
		m, err := site.Choose(ctx, c.cluster.API.Images, text, all)
		return m, pullError(text, err)
	})
}

// Descriptor describes the manifest of a container's image.
func Descriptor(id, architecture string) *ocispec.Descriptor {
	return &ocispec.Descriptor{MediaType: ocispec.MediaTypeImageManifest, Digest: digest.Digest(id), Platform: &ocispec.Platform{OS: "linux", Architecture: architecture}}
}
