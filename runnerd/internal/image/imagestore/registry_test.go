package imagestore

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
)

func (f *fixture) logIn(host, entry string) {
	f.settings.CredentialsFile = filepath.Join(f.dir, "auth.json")
	must(f.t, os.WriteFile(f.settings.CredentialsFile, fmt.Appendf(nil, `{"auths": {%q: %s}}`, host, entry), 0o600))
}

func challenge(w http.ResponseWriter, realm string) bool {
	w.Header().Add("WWW-Authenticate", "Negotiate")
	w.Header().Add("WWW-Authenticate", `Bearer realm="`+realm+`",service="test"`)
	w.WriteHeader(http.StatusUnauthorized)
	return true
}

// Each token works once, as if it expired during the pull.
func TestTokenServiceOnAnotherPrivateHost(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var calls, serial atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		switch user, password, _ := r.BasicAuth(); {
		case user == "oauth":
			w.WriteHeader(http.StatusMethodNotAllowed)
		case password+r.PostFormValue("password")+r.PostFormValue("refresh_token") == "secret":
			fmt.Fprintf(w, `{"access_token": "%d"}`, serial.Load())
		default:
			http.Error(w, `{"errors": [{"message": "the password has expired"}]}`, http.StatusForbidden)
		}
	}))
	defer service.Close()
	tokenHost := fmt.Sprint("localhost:", service.Listener.Addr().(*net.TCPAddr).Port)
	top, blobs := small(t, "x").Blobs(t)
	host := f.serve(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Authorization") != fmt.Sprint("Bearer ", serial.Load()) {
			return challenge(w, "http://"+tokenHost+"/jwt/auth")
		}
		serial.Add(1)
		return false
	}))
	f.logIn(host, `{"username": "ann", "password": "old"}`)
	_, err := f.Pull(t.Context(), "ann", host+"/app")
	f.wantProblem(err, problem.UpstreamFailed, tokenHost)
	f.wantProblem(err, problem.UpstreamFailed, host+".token_hosts")
	if calls.Load() > 0 {
		t.Error("the service was called before it was trusted")
	}
	f.settings.Registries[host] = Registry{PlainHTTP: true, TokenHosts: []string{tokenHost}}
	_, err = f.Pull(t.Context(), "ann", host+"/app")
	f.wantProblem(err, problem.UpstreamFailed, "the password has expired")
	for _, entry := range []string{`{"username": "ann", "password": "secret"}`, `{"username": "oauth", "password": "secret"}`, `{"identitytoken": "secret"}`} {
		f.logIn(host, entry)
		_, err = f.Pull(t.Context(), "ann", host+"/app")
		must(t, err)
	}
}

func TestTokenGuard(t *testing.T) {
	for address, want := range map[string]bool{"10.0.0.1": true, "::ffff:127.0.0.1": true, "fe80::1": true, "100.64.0.1": true, "::": true, "192.0.2.1": false} {
		if isPrivate(netip.MustParseAddr(address)) != want {
			t.Errorf("isPrivate(%s) is not %t", address, want)
		}
	}
	g := tokenGuard{registry: &url.URL{Scheme: "https", Host: "127.0.0.1"}, trusted: []string{"127.0.0.2"}}
	for realm, want := range map[string]bool{"https://127.0.0.1:8": true, "http://127.0.0.1": false, "https://127.0.0.2:443": true, "https://127.0.0.2:8": false} {
		service, _ := url.Parse(realm)
		if err := g.check(t.Context(), service); (err == nil) != want {
			t.Errorf("%s: %v", realm, err)
		}
	}
}

func TestRedirectToAnotherRegistryIsAnonymous(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	top, blobs := small(t, "x").Blobs(t)
	backend := f.serve(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		if _, _, ok := r.BasicAuth(); ok {
			t.Errorf("%s got the credentials", r.URL)
		}
		if r.URL.Path == "/token" {
			fmt.Fprint(w, `{"token": "anonymous"}`)
			return true
		}
		return r.Header.Get("Authorization") != "Bearer anonymous" && challenge(w, "http://"+r.Host+"/token")
	}))
	origin := suitetest.FreeAddress(t)
	mirror := f.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, _, ok := r.BasicAuth(); !ok || r.FormValue("ns") != origin {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		http.Redirect(w, r, "http://"+backend+r.URL.Path, http.StatusTemporaryRedirect)
	}))
	f.allow(origin)
	f.settings.Registries[origin] = Registry{Mirrors: []string{mirror}}
	f.logIn(mirror, `{"username": "ann", "password": "secret"}`)
	_, err := f.Pull(t.Context(), "ann", origin+"/app")
	must(t, err)
}

func TestLongestCredentialsMatch(t *testing.T) {
	auths := map[string]any{"a.example/team/empty": struct{}{}}
	legacy := "https://index." + defaultRegistry() + "/v1/"
	for _, key := range []string{"a.example", "https://a.example", "a.example/team", "a.example/team/app", "b.example/team", "https://c.example/v2/", legacy} {
		auths[key] = map[string]string{"username": key}
	}
	file := filepath.Join(t.TempDir(), "auth.json")
	must(t, os.WriteFile(file, append([]byte("\ufeff"), imagetest.JSON(t, map[string]any{"auths": auths})...), 0o600))
	for image, want := range map[string]string{
		"a.example/team/app": "a.example/team/app", "a.example/team/apple": "a.example/team", "a.example/team/empty": "a.example/team", "a.example/teams/app": "a.example",
		"a.example:5000/team/app": "", "b.example/other/app": "", "c.example/app": "https://c.example/v2/", defaultRegistry() + "/library/app": legacy,
	} {
		host, repository, _ := strings.Cut(image, "/")
		if l, err := readLogin(file, host, repository); err != nil || l.Username != want {
			t.Errorf("%s uses %q, want %q: %v", image, l.Username, want, err)
		}
	}
}

func TestArchiveIndexes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.cfg.StoreOnly = true
	bare, blobs := small(t, "x").Blobs(t)
	other, here := digest.FromString("other"), &ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH}
	named := func(name string) ocispec.Descriptor {
		return ocispec.Descriptor{Digest: bare.Digest, Platform: here, Annotations: map[string]string{containerdNameKey: name}}
	}
	for _, extra := range []ocispec.Descriptor{
		{Digest: other, Annotations: map[string]string{"io.containerd.manifest.subject": string(bare.Digest)}},
		{Digest: other, Annotations: map[string]string{"vnd.docker.reference.type": "attestation-manifest"}},
		{Digest: other, ArtifactType: "application/spdx+json"},
		{Digest: other, Platform: &ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH, Variant: "v9"}},
	} {
		got, err := f.Upload(t.Context(), "ann", "", bytes.NewReader(imagetest.Layout(t, blobs, extra, named("app:1"), named("app:2"))))
		if got.GetId() != string(bare.Digest) || !slices.Equal(got.GetNames(), []string{"app:1", "app:2"}) {
			t.Errorf("with %+v: %v, %v", extra, got, err)
		}
	}
	_, err := f.Upload(t.Context(), "ann", "", bytes.NewReader(imagetest.Layout(t, blobs, named("app:1"), ocispec.Descriptor{Digest: other, Platform: here})))
	f.wantProblem(err, problem.InvalidArgument, "several images")
}

func TestDockerArchiveWithAnEmptyIndexAndASkippableFrame(t *testing.T) {
	t.Parallel()
	f, plain := newFixture(t), small(t, "x").Layers[0]
	encoder, err := zstd.NewWriter(nil)
	must(t, err)
	config := fmt.Sprintf(`{"os": "linux", "architecture": %q, "rootfs": {"diff_ids": [%q]}}`, runtime.GOARCH, digest.FromBytes(plain))
	_, err = f.Upload(t.Context(), "ann", "", bytes.NewReader(imagetest.Tar(t, imagetest.Text("index.json", 0o644, `{"manifests": null}`),
		imagetest.Text("manifest.json", 0o644, `[{"Config": "c", "Layers": ["l"], "RepoTags": ["app:1", "app:2"]}]`), imagetest.Text("c", 0o644, config),
		imagetest.Text("l", 0o644, "\x50\x2a\x4d\x18\x01\x00\x00\x00?"+string(encoder.EncodeAll(plain, nil))))))
	must(t, err)
	if f.read("ann", "app:2", "file") != "x" {
		t.Error("the image has the wrong file")
	}
}
