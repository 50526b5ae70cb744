package files

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/bindcopy"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const rootUser = "0:0"

var tarTypes = map[string]byte{instanceio.File: tar.TypeReg, instanceio.Directory: tar.TypeDir, instanceio.Symlink: tar.TypeSymlink}

// ServeArchive is HEAD, GET and PUT /containers/{id}/archive. f.User is the container's user.
// It writes nothing if it returns an error.
func ServeArchive(w http.ResponseWriter, r *http.Request, f instanceio.Files) error {
	given := r.URL.Query().Get("path")
	if given == "" {
		return protocol.Errorf(http.StatusBadRequest, "bad parameter: path cannot be empty")
	}
	name := path.Join("/", given)
	if path.Base(given) == "." {
		name += "/."
	} else if strings.HasSuffix(given, "/") {
		name += "/"
	}
	serve := download
	if r.Method == http.MethodPut {
		serve = upload
	}
	f.AsRoot = true
	err := serve(w, r, f, name)
	if missing(err) {
		return protocol.Errorf(http.StatusNotFound, "Could not find the file %s in container %s", given, r.PathValue("id"))
	}
	return err
}

// missing distinguishes a missing file from a missing instance.
func missing(err error) bool {
	return connect.CodeOf(err) == connect.CodeNotFound && problem.Of(err).GetField() == "path"
}

func lstat(ctx context.Context, f instanceio.Files, name string) (*skerryv1.InstanceFile, error) {
	res, err := protocol.Call(ctx, f.API.ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: f.Instance, Path: name, OnlyPath: true})
	return res.GetFile(), err
}

// linkTarget follows a broken link as far as it leads. It returns "" for another type.
func linkTarget(ctx context.Context, f instanceio.Files, file *skerryv1.InstanceFile) (string, error) {
	if file.Type != instanceio.Symlink || file.Resolved != nil {
		return file.Resolved.GetName(), nil
	}
	return imagebuild.FollowLinks(file.Name, func(name string) (string, error) {
		part, err := lstat(ctx, f, name)
		if missing(err) {
			return "", nil
		}
		return part.GetTarget(), err
	})
}

func download(w http.ResponseWriter, r *http.Request, f instanceio.Files, name string) error {
	file, err := lstat(r.Context(), f, name)
	if err != nil {
		return err
	}
	target, err := linkTarget(r.Context(), f, file)
	if err != nil {
		return err
	}
	top := &tar.Header{Name: path.Base(name), Typeflag: cmp.Or(tarTypes[file.Type], tar.TypeFifo), Mode: int64(file.Mode),
		Uid: int(file.Uid), Gid: int(file.Gid), ModTime: file.Modified.AsTime().Truncate(time.Second), Linkname: file.Target}
	stat, err := json.Marshal(container.PathStat{Name: top.Name, Size: int64(file.Size), Mode: top.FileInfo().Mode(), Mtime: file.Modified.AsTime(), LinkTarget: target})
	if err != nil {
		return err
	}
	if top.Typeflag == tar.TypeReg {
		top.Size = int64(file.Size)
	}
	var content io.ReadCloser = http.NoBody
	if r.Method == http.MethodGet && (top.Size > 0 || top.Typeflag == tar.TypeDir) {
		content, err = instanceio.Resume(r.Context(), func() (io.ReadCloser, error) { return f.Open(r.Context(), name, top.Typeflag == tar.TypeDir) })
		if err != nil {
			return err
		}
	}
	defer content.Close()
	w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(stat))
	w.Header().Set("Content-Type", "application/x-tar")
	if r.Method == http.MethodGet && pack(tar.NewWriter(w), top, content) != nil {
		panic(http.ErrAbortHandler)
	}
	return nil
}

func writeEntry(w *tar.Writer, h *tar.Header, content io.Reader) error {
	h.Format = tar.FormatPAX
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.CopyN(w, content, h.Size)
	return err
}

// pack writes top, whose content is an archive if it is a directory.
func pack(w *tar.Writer, top *tar.Header, content io.Reader) error {
	if top.Typeflag == tar.TypeDir {
		top.Name = strings.TrimSuffix(top.Name, "/") + "/"
	}
	err := writeEntry(w, top, content)
	if err == nil && top.Typeflag == tar.TypeDir {
		inodes := map[string]string{}
		err = imagebuild.WalkArchive(content, func(h *tar.Header, content io.Reader) error {
			inode := h.PAXRecords["comment"]
			h.Name, h.PAXRecords = top.Name+h.Name, nil
			if err := checkName(strings.TrimSuffix(h.Name[len(top.Name):], "/")); err != nil {
				return err
			}
			if first := inodes[inode]; first != "" {
				h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
			} else if inode != "" && len(inodes) < maxEntries && len(inode)+len(h.Name) < 1024 {
				inodes[strings.Clone(inode)] = h.Name
			}
			return writeEntry(w, h, content)
		})
	}
	if err != nil {
		return err
	}
	return w.Close()
}

func upload(_ http.ResponseWriter, r *http.Request, f instanceio.Files, dir string) error {
	file, err := lstat(r.Context(), f, path.Clean(dir))
	if err != nil {
		return err
	}
	if cmp.Or(file.Resolved, file).Type != instanceio.Directory {
		return protocol.Errorf(http.StatusBadRequest, "extraction point is not a directory")
	}
	if !protocol.Bool(r, "copyUIDGID") || f.User == "" {
		f.User, f.AsRoot = rootUser, false // which keeps the archive's owners
	}
	mismatch := "replace"
	if protocol.Bool(r, "noOverwriteDirNonDir") {
		mismatch = "refuse"
	}
	return unpack(r.Context(), f, dir, mismatch, func(add imagebuild.Visitor) error {
		return dockerfile.Decompress(r.Body, func(archive io.Reader) error {
			return imagebuild.WalkArchive(archive, func(h *tar.Header, content io.Reader) error {
				if path.Clean(h.Name) == "." {
					return nil
				}
				return add(h, content)
			})
		})
	})
}

// unpack writes entries into a directory of the container. Package instancefs describes the records.
func unpack(ctx context.Context, f instanceio.Files, dir, mismatch string, entries func(add imagebuild.Visitor) error) error {
	archive := instanceio.Pipe(func(out io.Writer) error {
		w := tar.NewWriter(out)
		err := entries(func(h *tar.Header, content io.Reader) error {
			h.PAXRecords = map[string]string{"SKERRY.exact": "1", "SKERRY.mismatch": mismatch}
			h.Mode &= 0o7777
			return writeEntry(w, h, content)
		})
		if err != nil {
			return fmt.Errorf("copy to %s: %w", dir, err) // a bare io.EOF would end the pipe normally
		}
		return w.Close()
	})
	defer archive.Close()
	_, err := f.Write(ctx, &skerryv1.WriteInstanceFileRequest{Path: dir, Archive: true}, archive)
	return err
}

func checkName(name string) error {
	if !bindcopy.ValidName(name) {
		return fmt.Errorf("the container sent the invalid name %.200q", name)
	}
	return nil
}
