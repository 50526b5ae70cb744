package sandboxtest

import (
	"bytes"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"
)

// Registry serves the image under a tag with the OCI distribution API.
func (i Image) Registry(t testing.TB, tag string) http.Handler {
	files, manifest := i.blobs(t)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := path.Base(r.URL.Path)
		if name == tag {
			name, _ = manifest["digest"].(string)
		}
		content, ok := files["blobs/"+strings.Replace(name, ":", "/", 1)]
		if !ok {
			http.NotFound(w, r)
			return
		}
		if name == manifest["digest"] {
			w.Header().Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
		}
		w.Header().Set("Docker-Content-Digest", name)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	})
}
