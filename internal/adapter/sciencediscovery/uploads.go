package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	spoolDir  = "sciencediscovery-uploads"
	maxUpload = 10 << 30
)

type receipt struct {
	Path   string `json:"path"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

func (s *files) write(r *http.Request) (any, error) {
	got, err := s.receive(r, 0, nil)
	if reason(err) == problem.AlreadyExists {
		err = statusError{http.StatusConflict, fmt.Errorf("%s already exists", got.Path)}
	}
	return got, err
}

func (s *files) transfer(r *http.Request) (any, error) {
	size, badSize := strconv.ParseInt(r.Header.Get("X-Workspace-Size"), 10, 64)
	bits, badBits := strconv.ParseUint(cmp.Or(r.Header.Get("X-Workspace-Executable"), "0"), 10, 32)
	if badSize != nil || badBits != nil || bits&^0o111 != 0 {
		return nil, errors.New("x-workspace-size must be a number, and x-workspace-executable the execute bits in decimal")
	}
	return s.receive(r, uint32(bits), &receipt{r.URL.Query().Get("path"), size, r.Header.Get("X-Workspace-Sha256")})
}

// receive stores the body locally first, so that the upload can wait and be repeated.
func (s *files) receive(r *http.Request, executable uint32, want *receipt) (got receipt, err error) {
	ctx, q := r.Context(), r.URL.Query()
	ifExists := map[string]string{"": "error", "reject": "error", "overwrite": "overwrite"}[q.Get("conflict")]
	if ifExists == "" {
		return got, errors.New("conflict: must be reject or overwrite")
	}
	w, err := s.open(ctx, q.Get("workspace"), q.Get("path"))
	if err != nil {
		return got, err
	}
	spool, err := os.CreateTemp(filepath.Join(s.dataDir, spoolDir), "")
	if err != nil {
		return got, err
	}
	defer os.Remove(spool.Name())
	defer spool.Close()
	sum := sha256.New()
	size, err := io.Copy(io.MultiWriter(spool, sum), http.MaxBytesReader(nil, r.Body, maxUpload))
	got = receipt{q.Get("path"), size, hex.EncodeToString(sum.Sum(nil))}
	if err != nil || want != nil && *want != got {
		return got, cmp.Or(err, errors.New("the body does not match x-workspace-size and x-workspace-sha256"))
	}
	header := &skerryv1.UploadHeader{Path: "./" + got.Path, IfExists: ifExists, Mode: 0o644 | executable, Digest: "sha256:" + got.SHA256}
	return got, s.queues.do(ctx, w.slot, func() error {
		return w.put(ctx, header, func(out io.Writer) error {
			_, err := io.CopyBuffer(out, io.NewSectionReader(spool, 0, size), make([]byte, 256<<10))
			return err
		})
	})
}

// put uploads a file after the workspace's executions have ended.
func (w workspace) put(ctx context.Context, header *skerryv1.UploadHeader, content func(io.Writer) error) error {
	uncertain := false
	return retry(ctx, forever, func() error {
		if err := w.awaitIdle(ctx); err != nil {
			return err
		}
		err := withSensitive(func(include bool) error {
			header.IncludeSensitive = include
			return upload(ctx, w.Client, header, content)
		})
		if uncertain && reason(err) == problem.AlreadyExists { // perhaps from the attempt whose response was lost
			if w.digestOf(ctx, path.Clean(header.Path)) == header.Digest {
				return nil
			}
		}
		uncertain = uncertain || reason(err) != problem.WorkspaceBusy
		return err
	})
}

// digestOf returns the digest of a committed file, or "" if it cannot be read.
func (w workspace) digestOf(ctx context.Context, file string) string {
	head, _ := w.head(ctx)
	found, _ := statEntries(ctx, w.Client, head, []string{file})
	return found[file].GetDigest()
}

func (w workspace) awaitIdle(ctx context.Context) error {
	for _, state := range []string{skerryv1.StateQueued, skerryv1.StateRunning} {
		res, err := call(ctx, w.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{State: state, Limit: 1, AllowPartial: true})
		if len(res.GetExecutions()) > 0 {
			_, err = awaitExecution(ctx, w.Client, res.Executions[0].Id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
