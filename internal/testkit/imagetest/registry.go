package imagetest

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"

	"skerry.internal/internal/testkit/suitetest"
)

// User and Password open a private registry.
const (
	User     = "tester"
	Password = "imagetest-password"
	// passwordHash is bcrypt of Password.
	passwordHash = "$2b$04$skerryimagetestsalt00.sJHNfQozMICR6LYJ76IyVD6kOgae4Vy"
)

// Registry is Debian's docker-registry on a loopback port, without TLS.
type Registry struct {
	// Host is its address, and the start of its images' names.
	Host string
	// CredentialsFile is a Docker config.json for a private registry, else "".
	CredentialsFile string
	// Stop ends it early.
	Stop func()
	// Pause makes it answer no request until resume is called.
	Pause func() (resume func())
}

// StartRegistry starts a registry that ends with the test. A private one needs User and Password.
func StartRegistry(t testing.TB, private bool) Registry {
	t.Helper()
	program, err := exec.LookPath("docker-registry")
	suitetest.Require(t, "docker-registry", err)
	dir := t.TempDir()
	write := func(name, content string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		return filepath.Join(dir, name)
	}
	r := Registry{Host: suitetest.FreeAddress(t)}
	config := fmt.Sprintf("version: 0.1\nlog: {level: error, accesslog: {disabled: true}}\nhttp: {addr: %q}\nstorage: {filesystem: {rootdirectory: %q}}\n", r.Host, dir)
	if private {
		config += fmt.Sprintf("auth: {htpasswd: {realm: test, path: %q}}\n", write("htpasswd", User+":"+passwordHash+"\n"))
		r.CredentialsFile = write("config.json", fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, r.Host, base64.StdEncoding.EncodeToString([]byte(User+":"+Password))))
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, "serve", write("registry.yml", config))
	cmd.Stdout, cmd.Stderr = &log, &log
	must(t, cmd.Start())
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); close(ended) }()
	r.Stop = func() { _ = cmd.Process.Kill(); <-ended }
	t.Cleanup(r.Stop)
	r.Pause = func() func() {
		must(t, cmd.Process.Signal(syscall.SIGSTOP))
		return func() { must(t, cmd.Process.Signal(syscall.SIGCONT)) }
	}
	for {
		if conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", r.Host); err == nil {
			must(t, conn.Close())
			return r
		}
		select {
		case <-ended:
			t.Fatalf("docker-registry exited: %s", &log)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// Config returns the section of a runner's configuration that allows all of the registry's images.
func (r Registry) Config() string {
	return fmt.Sprintf("images: {allow: [%q], registries: {%q: {plain_http: true}}, credentials_file: %q}\n", r.Host+"/*", r.Host, r.CredentialsFile)
}

// Push stores an image as REPOSITORY:TAG and returns its whole reference.
func (r Registry) Push(t testing.TB, name string, image Image) string {
	t.Helper()
	manifest, blobs := image.Blobs(t)
	return r.push(t, name, manifest, blobs)
}

// PushVariants is Push for a tag with an image for each of several architectures.
func (r Registry) PushVariants(t testing.TB, name string, variants ...Image) string {
	t.Helper()
	for _, image := range variants {
		r.Push(t, name, image)
	}
	index, blobs := Index(t, variants...)
	return r.push(t, name, index, map[digest.Digest][]byte{index.Digest: blobs[index.Digest]})
}

func (r Registry) push(t testing.TB, name string, manifest ocispec.Descriptor, blobs map[digest.Digest][]byte) string {
	t.Helper()
	repo, err := remote.NewRepository(r.Host + "/" + name)
	must(t, err)
	repo.PlainHTTP, repo.Client = true, &auth.Client{Cache: auth.NewCache(), Credential: auth.StaticCredential(r.Host, auth.Credential{Username: User, Password: Password})}
	for d, blob := range blobs {
		if d != manifest.Digest {
			must(t, repo.Blobs().Push(t.Context(), ocispec.Descriptor{Digest: d, Size: int64(len(blob))}, bytes.NewReader(blob)))
		}
	}
	must(t, repo.PushReference(t.Context(), manifest, bytes.NewReader(blobs[manifest.Digest]), repo.Reference.Reference))
	return r.Host + "/" + name
}
