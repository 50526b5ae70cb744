package imagestore

import (
	"bytes"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
)

//skerry:test slow
func TestPullFromAPrivateRegistry(t *testing.T) {
	t.Parallel()
	f, registry, base := newFixture(t), imagetest.StartRegistry(t, true), imagetest.Busybox(t)
	base.Layers[0] = imagetest.Gzip(t, base.Layers[0])
	ref := registry.Push(t, "team/app:1", base)
	f.wantProblem(f.Check("ann", ref, "image"), problem.Unsupported, "images.allow")
	f.allow(registry.Host)
	_, err := f.Use(t.Context(), "ann", ref, "a")
	f.wantProblem(err, problem.UpstreamFailed, "denied access")
	f.settings.CredentialsFile = registry.CredentialsFile
	_, err = f.Use(t.Context(), "ann", registry.Host+"/team/app:absent", "a")
	f.wantProblem(err, problem.NotFound, "does not have the image")

	var callers sync.WaitGroup
	for i := range 8 {
		callers.Go(func() {
			if u, err := f.Use(t.Context(), fmt.Sprint("agent", i), ref, "a"); err != nil || u.Image.Names[0] != ref || u.Image.Agent != "" {
				t.Errorf("Use = %v, %v", u, err)
			}
		})
	}
	callers.Wait()
	next := base.With(t, imagetest.Text("version", 0o644, "2"))
	registry.Push(t, "team/app:1", next)
	if f.read("ann", ref, "version") != "" {
		t.Error("Use resolved a stored tag again")
	}
	pulled, err := f.Pull(t.Context(), "ann", ref)
	must(t, err)
	if got, want := testutil.ToFloat64(f.metrics.bytes), len(next.Layers[0])+len(next.Layers[1]); int(got) != want {
		t.Errorf("downloaded %v bytes, want each layer once: %d", got, want)
	}
	if byDigest := f.use("ann", registry.Host+"/team/app@"+pulled.Id, "a"); byDigest.Image.Id != pulled.Id {
		t.Errorf("the digest gave %v", byDigest.Image)
	}
	registry.Stop()
	if f.restart(); f.read("bob", ref, "version") != "2" {
		t.Error("the tag did not move")
	}
	f.wantProblem(f.Delete(t.Context(), "ann", ref), problem.PermissionDenied, "all agents share it")
}

// fakeRegistry serves top under any tag. tamper may answer a request itself.
func fakeRegistry(top ocispec.Descriptor, blobs map[digest.Digest][]byte, tamper func(http.ResponseWriter, *http.Request) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d := digest.Digest(path.Base(r.URL.Path))
		if tamper != nil && tamper(w, r) {
			return
		}
		if w.Header().Set("Content-Type", ocispec.MediaTypeImageManifest); d.Validate() != nil {
			d = top.Digest
			w.Header().Set("Content-Type", top.MediaType)
		}
		if blobs[d] == nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Docker-Content-Digest", string(d))
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(blobs[d]))
	})
}

func (f *fixture) serve(h http.Handler) (host string) {
	server := httptest.NewServer(h)
	f.t.Cleanup(server.Close)
	f.allow(server.Listener.Addr().String())
	return server.Listener.Addr().String()
}

func TestPullThroughAMirrorWithItsOwnCA(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	top, blobs := small(t, "mirrored").Blobs(t)
	mirror := httptest.NewTLSServer(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/v2/proxy/app/") {
			t.Errorf("the mirror got %s", r.URL.Path)
		}
		return false
	}))
	defer mirror.Close()
	host, origin := mirror.Listener.Addr().String(), suitetest.FreeAddress(t)
	must(t, f.settings.Allow.Add(origin+"/app"))
	f.settings.Registries[origin] = Registry{Mirrors: []string{host + "/proxy"}}
	_, err := f.Pull(t.Context(), "ann", origin+"/app")
	f.wantProblem(err, problem.UpstreamFailed, "certificate")
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: mirror.Certificate().Raw}), 0o600))
	if f.settings.Registries[host] = (Registry{CAFile: ca}); f.read("ann", origin+"/app", "file") != "mirrored" {
		t.Error("the image has the wrong file")
	}
}

func TestPullChoosesThePlatformAndResumes(t *testing.T) {
	t.Parallel()
	f, image := newFixture(t), small(t, strings.Repeat("x", 100<<10))
	manifest, blobs := image.Blobs(t)
	index := func(architectures ...string) ocispec.Descriptor {
		var list []ocispec.Descriptor
		for _, architecture := range architectures {
			m := manifest
			if m.Platform = (&ocispec.Platform{OS: "linux", Architecture: architecture}); architecture != runtime.GOARCH {
				m.Digest = digest.FromString("absent")
			}
			list = append(list, m)
		}
		data := imagetest.JSON(t, ocispec.Index{Manifests: list})
		blobs[digest.FromBytes(data)] = data
		return ocispec.Descriptor{MediaType: ocispec.MediaTypeImageIndex, Digest: digest.FromBytes(data)}
	}
	foreign, both := index("s390x", "ppc64le"), index("s390x", runtime.GOARCH)
	_, err := f.Pull(t.Context(), "ann", f.serve(fakeRegistry(foreign, blobs, nil))+"/app")
	f.wantProblem(err, problem.Unsupported, "linux/s390x, linux/ppc64le")
	var broken atomic.Bool
	host := f.serve(fakeRegistry(both, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, digest.FromBytes(image.Layers[0]).String()) || broken.Swap(true) {
			return false
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(image.Layers[0])))
		_, _ = w.Write(image.Layers[0][:50<<10])
		return true
	}))
	if got := f.read("ann", host+"/app", "file"); len(got) != 100<<10 || !broken.Load() {
		t.Errorf("the file has %d bytes", len(got))
	}
}

func TestRegistryCannotForgeOrStealALayer(t *testing.T) {
	t.Parallel()
	f, image := newFixture(t), small(t, "true")
	top, blobs := image.Blobs(t)
	layer := digest.FromBytes(image.Layers[0])
	blobs[layer] = small(t, "fake").Layers[0]
	ref := f.serve(fakeRegistry(top, blobs, nil)) + "/app"
	_, err := f.Pull(t.Context(), "bob", ref)
	if f.wantProblem(err, problem.InvalidArgument, "has the digest"); len(f.onDisk()) > 0 {
		t.Errorf("%q remain", f.onDisk())
	}
	f.upload("ann", "private", image)
	_, err = f.Pull(t.Context(), "bob", ref)
	f.wantProblem(err, problem.InvalidArgument, "has the digest")
	signed := f.serve(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, "http://"+suitetest.FreeAddress(t)+"/blob?signature=secret", http.StatusFound)
		return true
	}))
	_, err = f.Pull(t.Context(), "bob", signed+"/app")
	if f.wantProblem(err, problem.UpstreamFailed, "refused"); strings.Contains(err.Error(), "secret") {
		t.Errorf("the error has the signature: %v", err)
	}
}

func TestDamagedRegistryImageIsPulledAgain(t *testing.T) {
	t.Parallel()
	f, content := newFixture(t), rand.Text()
	image := small(t, content)
	image.Layers[0] = imagetest.Gzip(t, image.Layers[0])
	top, blobs := image.Blobs(t)
	ref := f.serve(fakeRegistry(top, blobs, nil)) + "/app"
	layer := f.catalog.byID(f.use("ann", ref, "a").Image.Id, "").layers[0]
	f.close()
	must(t, os.RemoveAll(f.probe.Dir))
	if n := suitetest.DamageStore(t, f.dir+"/cas", func(stored []byte) bool { return bytes.Contains(stored, []byte(content)) }); n != 1 {
		t.Fatalf("damaged %d records of %s", n, layer)
	}
	if f.open(); f.read("ann", ref, "file") != content {
		t.Error("the image has the wrong file")
	}
}

func TestBadCredentialsFileStaysSecret(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	host := f.serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	f.settings.CredentialsFile = filepath.Join(f.dir, "config.json")
	for _, content := range []string{"absent", "secret", fmt.Sprintf(`{"auths": {%q: {"auth": "c2VjcmV0"}}}`, host)} {
		if content != "absent" {
			must(t, os.WriteFile(f.settings.CredentialsFile, []byte(content), 0o600))
		}
		_, err := f.Pull(t.Context(), "ann", host+"/app")
		if f.wantProblem(err, problem.Unsupported, "images.credentials_file"); strings.Contains(err.Error(), "secret") {
			t.Errorf("the error has the secret: %v", err)
		}
	}
}

func TestPullWithABearerToken(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	top, blobs := small(t, "x").Blobs(t)
	host := f.serve(fakeRegistry(top, blobs, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Path == "/token" && r.FormValue("scope") == "repository:app:pull":
			_, _ = w.Write([]byte(`{"token": "granted"}`))
		case r.Header.Get("Authorization") == "Bearer granted":
			return false
		default:
			w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token",service="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
		return true
	}))
	if f.read("ann", host+"/app", "file") != "x" {
		t.Error("the image has the wrong file")
	}
}

func TestAllowlist(t *testing.T) {
	for _, c := range []struct{ pattern, allowed, refused string }{
		{"registry.example/*", "registry.example/a/b:1", "registry.example.org/a registry.example:5000/a other.example/registry.example/a"},
		{"registry.example/team/*", "registry.example/team/a@sha256:" + strings.Repeat("1", 64), "registry.example/teams/a registry.example/team"},
		{"*.example/a", "one.two.example/a:9", "other.test/x.example/a one.example:8/a one.example/ab"},
		{defaultRegistry() + "/python", "python:3.12", "team/python registry.example/python"},
		{"registry.example/a:1*", "registry.example/a:12", "registry.example/a:2 registry.example/a"},
	} {
		var list Allowlist
		must(t, list.Add(c.pattern))
		for name := range strings.FieldsSeq(c.allowed + " " + c.refused) {
			r, err := parseRef(name, "")
			if must(t, err); (list.check(r, "") == nil) != (name == c.allowed) {
				t.Errorf("%s with %s: %v", c.pattern, name, list.check(r, ""))
			}
		}
	}
	for _, bad := range []string{"", "*", "*/*", "debian", "team/app", "https://registry.example/*", "registry.*/a", "registry.example/A"} {
		if new(Allowlist).Add(bad) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
