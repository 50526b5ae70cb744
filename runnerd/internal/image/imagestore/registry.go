package imagestore

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2/registry"
)

const (
	userAgent     = "skerry-runnerd"
	manifestTypes = "application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json, " +
		ocispec.MediaTypeImageManifest + ", " + ocispec.MediaTypeImageIndex + ", */*"
)

// Registry is how to reach one registry.
type Registry struct {
	// Mirrors are HOST or HOST/PREFIX. They are tried in order, before the registry.
	Mirrors   []string
	PlainHTTP bool
	CAFile    string
	// TokenHosts may issue tokens although they have a private address. They are HOST or HOST:PORT.
	TokenHosts []string
}

// repository is an image's repository in a registry or a mirror.
type repository struct {
	host       string
	base       *url.URL
	client     *http.Client
	transport  *http.Transport
	login      login
	firstPause time.Duration
	// served is set by a successful response.
	served atomic.Bool
	// progress is called when new bytes of a layer arrive. It may be nil.
	progress func()
}

// openRepository prepares to read named from source, which is HOST or HOST/PREFIX.
func openRepository(s Settings, source string, named reference.Named) (*repository, error) {
	host, prefix, _ := strings.Cut(source, "/")
	name, settings := path.Join(prefix, reference.Path(named)), s.Registries[host]
	transport, err := newTransport(settings.CAFile)
	if err != nil {
		return nil, misconfigured("images.registries", "the CA file of "+host, err)
	}
	r := &repository{host: host, transport: transport, firstPause: cmp.Or(s.firstPause, defaultFirstPause),
		base: &url.URL{Scheme: "https", Host: apiHost(host), Path: "/v2/" + name}}
	r.login, err = readLogin(s.CredentialsFile, host, name)
	if err != nil {
		return nil, err
	}
	if settings.PlainHTTP {
		r.base.Scheme = "http"
	}
	if origin := reference.Domain(named); source != origin { // a mirror of several registries needs to know which
		r.base.RawQuery = url.Values{"ns": {origin}}.Encode()
	}
	r.client = &http.Client{Transport: &authorizer{next: transport, origin: originOf(r.base), login: r.login, scope: "repository:" + name + ":pull",
		tokens: tokenGuard{next: transport, host: host, registry: r.base, trusted: settings.TokenHosts}.client(), headers: map[string]string{}}}
	return r, nil
}

// apiHost differs from host only for the default registry.
func apiHost(host string) string { return registry.Reference{Registry: host}.Host() }

// get requests a manifest or a blob from offset on. A status other than success is a *statusError.
func (r *repository) get(ctx context.Context, name, accept string, offset int64) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.base.JoinPath(name).String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"User-Agent": {userAgent}, "Accept": {accept}, "Accept-Encoding": {"identity"}}
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	res, err := r.client.Do(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode < http.StatusMultipleChoices {
		r.served.Store(true)
		return res, nil
	}
	defer res.Body.Close()
	return nil, statusOf(res)
}

// contents reads the manifest and the configuration of a tag or digest.
func (r *repository) contents(ctx context.Context, named reference.Named, wanted preference) (contents, error) {
	fetch := fetcher(func(d ocispec.Descriptor, what string) ([]byte, error) {
		return r.document(ctx, string(d.Digest), what)
	})
	var raw []byte
	var err error
	switch v := named.(type) {
	case reference.Digested:
		raw, err = fetch.verified(ocispec.Descriptor{Digest: v.Digest()}, "manifest")
	case reference.Tagged:
		raw, err = r.document(ctx, v.Tag(), "manifest")
	}
	if err != nil {
		return contents{}, err
	}
	return wanted.selectImage(raw, fetch)
}

func (r *repository) document(ctx context.Context, version, what string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, progressTimeout, errTooSlow)
	defer cancel()
	for failures := 1; ; failures++ {
		data, err := r.readDocument(ctx, version, what)
		if err == nil || !r.again(ctx, failures, err) {
			return data, r.failure(ctx, err)
		}
	}
}

func (r *repository) readDocument(ctx context.Context, version, what string) ([]byte, error) {
	kind, accept := "blobs/", "*/*"
	if what == "manifest" {
		kind, accept = "manifests/", manifestTypes
	}
	res, err := r.get(ctx, kind+version, accept, 0)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	data, err := readDocument(res.Body, what)
	if err != nil {
		return nil, err
	}
	if claimed := digest.Digest(res.Header.Get("Docker-Content-Digest")); claimed.Validate() == nil && claimed.Algorithm().FromBytes(data) != claimed {
		return nil, invalidf("its %s does not have the digest %s", what, claimed)
	}
	return data, nil
}
