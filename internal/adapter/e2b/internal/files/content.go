package files

import (
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"path"
	"strings"
	"unicode/utf8"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const octetStream = "application/octet-stream"

// maxParts limits the files of one upload.
const maxParts = 10_000

func (s service) download(w http.ResponseWriter, r *http.Request) error {
	name, user := r.URL.Query().Get("path"), r.URL.Query().Get("username")
	if err := checkText(name, user); err != nil {
		return err
	}
	content, err := instanceio.Resume(r.Context(), func() (io.ReadCloser, error) {
		return s.files(r.Context(), user).Open(r.Context(), protocol.Path(name), false)
	})
	if err != nil {
		return explain(err)
	}
	defer content.Close()
	h := w.Header()
	h.Set("Content-Type", cmp.Or(mime.TypeByExtension(path.Ext(name)), octetStream))
	h.Set("Content-Disposition", mime.FormatMediaType("inline", map[string]string{"filename": path.Base(name)}))
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Vary", "Accept-Encoding")
	// Compression is slower than most networks, so a client that accepts several encodings gets none.
	if r.Header.Get("Accept-Encoding") == "gzip" {
		h.Set("Content-Encoding", "gzip")
		packed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		if _, err = io.Copy(packed, content); err == nil {
			err = packed.Close()
		}
	} else {
		_, err = io.Copy(w, content)
	}
	if err != nil {
		panic(http.ErrAbortHandler) // so that the client does not take a part for the whole
	}
	return nil
}

func checkText(texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return protocol.Errorf(http.StatusBadRequest, "%.200q is not UTF-8; use UTF-8 in paths, users and metadata", text)
		}
	}
	return nil
}

type written struct {
	Name     string            `json:"name"`
	Type     string            `json:"type"`
	Path     string            `json:"path"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// uploadBody remembers a failure, which is the caller's and not the API's.
type uploadBody struct {
	io.Reader
	err error
}

// Read implements io.Reader.
func (b *uploadBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if !errors.Is(err, io.EOF) {
		b.err = cmp.Or(b.err, err)
	}
	return n, err
}

func badBody(err error) error {
	return protocol.Errorf(http.StatusBadRequest, "the upload is incomplete or malformed (%.200v); send it again", err)
}

func (s service) upload(w http.ResponseWriter, r *http.Request) error {
	user, metadata, attributes := r.URL.Query().Get("username"), map[string]string{}, map[string]string{}
	for name, values := range r.Header {
		if key, ok := strings.CutPrefix(strings.ToLower(name), "x-metadata-"); ok && key != "" {
			if err := checkText(values[0]); err != nil {
				return err
			}
			metadata[key], attributes[metadataPrefix+key] = values[0], values[0]
		}
	}
	all := []written{}
	err := eachFile(r, func(name string, content io.Reader) error {
		if err := checkText(name, user); err != nil {
			return err
		}
		body := &uploadBody{Reader: content}
		res, err := s.write(r.Context(), user, &skerryv1.WriteInstanceFileRequest{Path: protocol.Path(name), Attributes: attributes}, body)
		if body.err != nil {
			return badBody(body.err)
		}
		all = append(all, written{Name: path.Base(res.GetPath()), Type: "file", Path: res.GetPath(), Metadata: metadata})
		return explain(err)
	})
	if err == nil {
		protocol.Respond(w, http.StatusOK, all)
	}
	return err
}

// write may write twice, which replaces the file with the same content.
func (s service) write(ctx context.Context, user string, header *skerryv1.WriteInstanceFileRequest, content io.Reader) (res *skerryv1.UploadInstanceFileResponse, _ error) {
	spool, err := instanceio.NewSpool(content)
	if err != nil {
		return nil, err
	}
	defer spool.Close()
	err = spool.Send(ctx, func(content io.Reader) (err error) {
		res, err = s.files(ctx, user).Upload(ctx, header, content)
		return err
	})
	return res, err
}

// eachFile calls write for each file of an upload, in order.
func eachFile(r *http.Request, write func(name string, content io.Reader) error) error {
	body, name := io.Reader(r.Body), r.URL.Query().Get("path")
	switch encoding := strings.ToLower(r.Header.Get("Content-Encoding")); encoding {
	case "", "identity":
	case "gzip":
		unpacked, err := gzip.NewReader(body)
		if err != nil {
			return badBody(err)
		}
		body = unpacked
	default:
		return protocol.Unsupported(fmt.Sprintf("the Content-Encoding %.64q", encoding), "use gzip or none")
	}
	kind, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case kind == octetStream:
		return write(name, body)
	case strings.HasPrefix(kind, "multipart/"):
		return eachPart(multipart.NewReader(body, params["boundary"]), name, write)
	}
	return protocol.Unsupported(fmt.Sprintf("the Content-Type %.64q", kind), "use multipart/form-data or "+octetStream)
}

// eachPart takes the parts' own names unless name is set.
func eachPart(form *multipart.Reader, name string, write func(string, io.Reader) error) error {
	seen := map[string]bool{}
	for range maxParts + 1 {
		part, err := form.NextPart()
		if err == io.EOF { //nolint:errorlint // a wrapped one means that the form broke off
			return nil
		} else if err != nil {
			return badBody(err)
		}
		if part.FormName() != "file" {
			return protocol.Unsupported(fmt.Sprintf("the form field %.64q", part.FormName()), `name each part "file"`)
		}
		_, params, _ := mime.ParseMediaType(part.Header.Get("Content-Disposition")) // FileName drops the directories
		file := cmp.Or(name, params["filename"])
		if seen[path.Clean(file)] {
			return protocol.Errorf(http.StatusBadRequest, "path: the upload has %.200q twice, and stopped before the second; give each file its own path", file)
		}
		seen[path.Clean(file)] = true
		if err := write(file, part); err != nil {
			return err
		}
	}
	return protocol.Errorf(http.StatusBadRequest, "the upload has more than %d files; split it", maxParts)
}
