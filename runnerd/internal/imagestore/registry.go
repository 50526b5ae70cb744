package imagestore

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2/errdef"
	"oras.land/oras-go/v2/registry"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/credentials"
	"oras.land/oras-go/v2/registry/remote/errcode"
	"oras.land/oras-go/v2/registry/remote/retry"

	"skerry.internal/proto/problem"
)

const (
	// stallTimeout ends a connection that carries nothing.
	stallTimeout = time.Minute
	dialTimeout  = 10 * time.Second
	maxResumes   = 5
)

// Registry is how to reach one registry.
type Registry struct {
	// Mirrors are HOST or HOST/PREFIX. They are tried in order, before the registry.
	Mirrors   []string
	PlainHTTP bool
	CAFile    string
}

// repository is an image's repository in a registry or a mirror.
type repository struct {
	*remote.Repository
	transport *http.Transport
}

// openRepository prepares to read named from source, which is HOST or HOST/PREFIX.
func openRepository(s Settings, source string, named reference.Named) (repository, error) {
	host, prefix, _ := strings.Cut(source, "/")
	transport, err := newTransport(s.Registries[host].CAFile)
	if err != nil {
		return repository{}, misconfigured("images.registries", "the CA file of "+host, err)
	}
	client := &auth.Client{Client: &http.Client{Transport: retry.NewTransport(transport)}, Cache: auth.NewCache(), Header: http.Header{"User-Agent": {"skerry-runnerd"}}}
	if s.CredentialsFile != "" {
		file, err := credentials.NewFileStore(s.CredentialsFile)
		if err = errors.Join(err, readable(s.CredentialsFile)); err != nil {
			return repository{}, misconfigured("images.credentials_file", "its registry credentials", err)
		}
		client.Credential = func(ctx context.Context, host string) (auth.Credential, error) {
			c, err := credentials.Credential(file)(ctx, host)
			if err != nil { // its text can quote the secret
				return c, misconfigured("images.credentials_file", "its registry credentials", nil)
			}
			if c == auth.EmptyCredential && host == (registry.Reference{Registry: defaultRegistry()}).Host() {
				c, _ = file.Get(ctx, defaultRegistry()) // as podman writes it
			}
			return c, nil
		}
	}
	return repository{transport: transport, Repository: &remote.Repository{Client: client, PlainHTTP: s.Registries[host].PlainHTTP,
		Reference: registry.Reference{Registry: host, Repository: path.Join(prefix, reference.Path(named))}}}, nil
}

func readable(name string) error {
	_, err := os.Stat(name)
	return err
}

func misconfigured(key, what string, cause error) error {
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask the operator to check "+key, "the runner cannot read %s", what).Because(cause)
}

func newTransport(caFile string) (*http.Transport, error) {
	t := &http.Transport{Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: concurrentLayers, DisableCompression: true, ReadBufferSize: 64 << 10}
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return stallingConn{conn}, nil
	}
	if caFile == "" {
		return t, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil || !pool.AppendCertsFromPEM(pem) {
		return nil, errors.Join(err, fs.ErrInvalid)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	return t, nil
}

// stallingConn fails a read that waits for stallTimeout.
type stallingConn struct{ net.Conn }

func (c stallingConn) Read(p []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(stallTimeout)) // Read reports a closed connection
	return c.Conn.Read(p)
}

// contents reads the manifest and the configuration of a tag or digest.
func (r repository) contents(ctx context.Context, named reference.Named) (contents, error) {
	var version string
	switch v := named.(type) {
	case reference.Digested:
		version = v.Digest().String()
	case reference.Tagged:
		version = v.Tag()
	}
	top, body, err := r.FetchReference(ctx, version)
	if err != nil {
		return contents{}, r.failure(ctx, err)
	}
	raw, err := fetcher(func(_ ocispec.Descriptor, what string) ([]byte, error) { return r.read(ctx, body, what) }).verified(top, "manifest")
	if err != nil {
		_ = body.Close()
		return contents{}, err
	}
	return resolve(raw, func(d ocispec.Descriptor, what string) ([]byte, error) {
		body, err := r.Fetch(ctx, d)
		if err != nil {
			return nil, r.failure(ctx, err)
		}
		return r.read(ctx, body, what)
	})
}

func (r repository) read(ctx context.Context, body io.ReadCloser, what string) ([]byte, error) {
	defer body.Close()
	data, err := readDocument(body, what)
	return data, r.failure(ctx, err)
}

// download reads a blob, and continues after a broken connection.
type download struct {
	open    func() (io.ReadCloser, error)
	failure func(error) error
	body    io.ReadCloser
	offset  int64
	resumes int
}

func (r repository) download(ctx context.Context, d ocispec.Descriptor) *download {
	return &download{open: func() (io.ReadCloser, error) { return r.Blobs().Fetch(ctx, d) }, failure: func(err error) error { return r.failure(ctx, err) }}
}

func (d *download) Read(p []byte) (int, error) {
	if d.body == nil {
		if err := d.resume(); err != nil {
			return 0, d.failure(err)
		}
	}
	n, err := d.body.Read(p)
	if d.offset += int64(n); err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	d.close()
	if d.resumes++; d.resumes > maxResumes {
		return n, d.failure(err)
	}
	return n, nil
}

func (d *download) resume() (err error) {
	if d.body, err = d.open(); err != nil || d.offset == 0 {
		return err
	}
	if seeker, ok := d.body.(io.Seeker); ok {
		_, err = seeker.Seek(d.offset, io.SeekStart)
	} else {
		_, err = io.CopyN(io.Discard, d.body, d.offset)
	}
	return err
}

func (d *download) close() {
	if d.body != nil {
		_ = d.body.Close()
		d.body = nil
	}
}

// failure describes a registry's error without its URL, which can carry a signature.
func (r repository) failure(ctx context.Context, err error) error {
	var typed *problem.Error
	var content invalid
	var response *errcode.ErrorResponse
	var request *url.Error
	host, cause := r.Reference.Registry, "it sent an invalid or incomplete response"
	switch {
	case err == nil, errors.As(err, &typed), errors.As(err, &content):
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errdef.ErrNotFound):
		return problem.New(connect.CodeNotFound, problem.NotFound, "check the name and the tag", "the registry %s does not have the image", host)
	case errors.Is(err, auth.ErrBasicCredentialNotFound), errors.As(err, &response) && (response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden):
		return problem.New(connect.CodeFailedPrecondition, problem.UpstreamFailed, "check the name, or ask the operator to check images.credentials_file",
			"the registry %s denied access to the image", host)
	case response != nil:
		cause = http.StatusText(response.StatusCode)
	case errors.As(err, &request) && !strings.Contains(request.Err.Error(), "://"):
		cause = request.Err.Error()
	}
	return problem.New(connect.CodeUnavailable, problem.UpstreamFailed, "retry, or ask the operator to check images.registries", "pulling from %s failed: %.300s", host, cause).Retry()
}
