package templates

import (
	"bufio"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/lazyre"
)

const (
	// An upload is an image that has the archive's files in uploadDir.
	uploadDir   = "/context"
	uploadRoute = "/template-files"
	// uploadTime is how long an upload's URL is valid.
	uploadTime = time.Hour
)

var hashSyntax = lazyre.New(`^[0-9a-f]{1,64}$`)

func uploadName(hash string) string { return instanceio.CachePrefix + "e2b.files." + hash }

// ticket is sealed in an upload's URL.
type ticket struct {
	Hash    string `json:"h"`
	Expires int64  `json:"e"`
}

// uploadLink always returns a URL, because the SDK can force an upload.
func (s *server) uploadLink(w http.ResponseWriter, r *http.Request) error {
	hash := r.PathValue("hash")
	if !hashSyntax.MatchString(hash) {
		return protocol.Errorf(http.StatusBadRequest, "hash: %.100q is not valid; send up to 64 lowercase hexadecimal digits", hash)
	}
	image, err := s.find(r.Context(), uploadName(hash), false)
	if err != nil {
		return err
	}
	sealed := s.sealer.Seal(r.Context(), uploadRoute, ticket{hash, time.Now().Add(uploadTime).Unix()})
	protocol.Respond(w, http.StatusCreated, map[string]any{"present": image != nil, "url": protocol.BaseURL(r) + uploadRoute + "?ticket=" + url.QueryEscape(sealed)})
	return nil
}

func (s *server) upload(w http.ResponseWriter, r *http.Request) error {
	var t ticket
	ctx, err := s.sealer.Open(r.Context(), uploadRoute, r.URL.Query().Get("ticket"), &t)
	if err != nil || time.Now().Unix() > t.Expires {
		return protocol.Errorf(http.StatusUnauthorized, "the upload's URL is not valid, or has expired; build the template again")
	}
	stage, err := s.builder(&imagebuild.Log{}).From(ctx, imagebuild.Scratch)
	if err != nil {
		return err
	}
	archive, err := decompressed(r.Body)
	if err == nil {
		err = stage.Unpack(ctx, archive, uploadDir)
	}
	if _, ofAPI := errors.AsType[*connect.Error](err); err != nil && !ofAPI {
		return protocol.Errorf(http.StatusBadRequest, "the upload failed: %v; send a complete tar archive, plain or compressed with gzip", err)
	}
	if err == nil {
		_, err = stage.Cache(ctx, uploadName(t.Hash))
	}
	if err == nil {
		protocol.Respond(w, http.StatusOK, nil)
	}
	return err
}

func decompressed(body io.Reader) (io.Reader, error) {
	r := bufio.NewReader(body)
	if magic, _ := r.Peek(2); string(magic) == "\x1f\x8b" {
		return gzip.NewReader(r)
	}
	return r, nil
}
