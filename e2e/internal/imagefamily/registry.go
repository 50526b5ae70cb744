package imagefamily

import (
	"cmp"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Registry serves the images in the repository "family", and adds the bytes of its
// responses' bodies to sent. It uses sendfile, to leave the CPUs to its clients.
func (f *Family) Registry(sent *atomic.Int64) http.Handler {
	serve := func(mediaType string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			name := r.PathValue("name")
			blob := cmp.Or(f.manifests[name], digest.Digest(name))
			if blob.Validate() != nil {
				http.NotFound(w, r)
				return
			}
			w.Header().Set("Content-Type", mediaType)
			w.Header().Set("Docker-Content-Digest", blob.String())
			if filler, err := readJSON[Filler](f.dir.Filler(blob)); err == nil {
				w.Header().Set("Content-Length", strconv.Itoa(FillerBytes))
				sent.Add(FillerBytes)
				_ = filler.Archive(w) // the client detects a short body
				return
			}
			http.ServeFile(countedResponse{w, sent}, r, f.dir.Blob(blob))
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v2/{$}", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("GET /v2/family/manifests/{name}", serve(ocispec.MediaTypeImageManifest))
	mux.Handle("GET /v2/family/blobs/{name}", serve("application/octet-stream"))
	return mux
}

type countedResponse struct {
	http.ResponseWriter
	sent *atomic.Int64
}

// ReadFrom is how http.ServeFile writes a body.
func (c countedResponse) ReadFrom(r io.Reader) (int64, error) {
	n, err := io.Copy(c.ResponseWriter, r)
	c.sent.Add(n)
	return n, err
}
