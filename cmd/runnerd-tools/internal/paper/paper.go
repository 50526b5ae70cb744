// Package paper extracts text, tables and images from a PDF with Poppler's programs.
package paper

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

const (
	maxPages      = 200
	maxCharacters = 20_000_000
	maxTables     = 256
	maxFigures    = 128
	maxPreviews   = 24
	visionBelow   = 80 // characters on a page
	timeLimit     = 120 * time.Second

	splitRemedy = "split the PDF, for example with pdfseparate and pdfunite"
)

// Main extracts the PDF at args[0] into the working directory. It prints a [toolspec.Paper] or a [problem.Error] as JSON.
func Main(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: runnerd-tools paper PATH")
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	workspace, err := os.Getwd()
	// A token with allowed commands must not be able to supply its own pdftotext.
	if err := errors.Join(err, os.Setenv("PATH", "/usr/local/bin:/usr/bin:/bin")); err != nil {
		return err
	}
	result, err := Extract(ctx, workspace, args[0])
	if err != nil {
		return errors.Join(err, json.NewEncoder(os.Stdout).Encode(err))
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// Extract analyzes the PDF at path in the workspace directory. It writes
// papers/ID/analysis completely or not at all.
func Extract(ctx context.Context, workspace, path string) (*toolspec.Paper, error) {
	ctx, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	x := &extraction{pdf: filepath.Join(workspace, path), manifest: newManifest()}
	if err := x.identify(); err != nil {
		return nil, err
	}
	var err error
	if x.dir, err = os.MkdirTemp(workspace, ".paper-"); err != nil {
		return nil, writeError(err)
	}
	defer func() { _ = os.RemoveAll(x.dir) }()
	for _, step := range []func(context.Context) error{x.readInfo, x.readLayouts, x.writeText, x.writeTables, x.writeFigures, x.writePreviews} {
		if err := step(ctx); errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return nil, problem.Limit("path", "120 s", splitRemedy)
		} else if err != nil {
			return nil, writeError(err)
		}
	}
	result := x.summary(path)
	if err := x.publish(filepath.Join(workspace, filepath.Dir(result.TextPath))); err != nil {
		return nil, writeError(err)
	}
	return result, nil
}

// extraction collects the analysis of one PDF in a staging directory.
type extraction struct {
	pdf, dir       string
	title, excerpt string
	layouts        []*layout // by page
	manifest
}

// identify checks the input file and records its size and digest.
func (x *extraction) identify() error {
	f, err := os.OpenFile(x.pdf, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return problem.Missing("path", "the file cannot be opened: %v", errors.Unwrap(err))
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return problem.Invalid("path", "name a PDF file", "is not a regular file")
	}
	digest := sha256.New()
	if x.PDFBytes, err = io.Copy(digest, io.LimitReader(f, toolspec.MaxPaperBytes+1)); err != nil {
		return err
	}
	if x.PDFBytes > toolspec.MaxPaperBytes {
		return problem.Limit("path", "50 MiB", splitRemedy)
	}
	x.InputSHA256 = fmt.Sprintf("%x", digest.Sum(nil))
	return nil
}

func (x *extraction) summary(path string) *toolspec.Paper {
	id := x.InputSHA256[:16]
	dir := "papers/" + id + "/analysis/"
	p := &toolspec.Paper{ID: id, Title: x.title, Excerpt: x.excerpt, PDFPath: path, TextPath: dir + x.TextPath, ManifestPath: dir + manifestName,
		PageCount: x.PageCount, TableCount: len(x.Tables), FigureCount: len(x.Images), NeedsVision: []int{}, Warnings: x.Warnings, Untrusted: true}
	for _, page := range x.Pages {
		if page.NeedsVision {
			p.NeedsVision = append(p.NeedsVision, page.Page)
		}
	}
	return p
}

// publish moves the files to target. After an earlier extraction it replaces
// them one by one, which keeps any files that the agent added.
func (x *extraction) publish(target string) error {
	if err := errors.Join(x.save(x.dir), os.Chmod(x.dir, 0o755), os.MkdirAll(filepath.Dir(target), 0o755)); err != nil {
		return err
	}
	return merge(x.dir, target)
}

func merge(from, to string) error {
	if err := os.Rename(from, to); !errors.Is(err, os.ErrExist) {
		return err
	}
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		err = errors.Join(err, merge(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return err
}

func writeError(err error) error {
	if errors.As(err, new(*problem.Error)) {
		return err
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return problem.Limit("path", "the workspace's free space", "delete some files")
	}
	return problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "make sure that papers is a writable directory", "cannot write the analysis: %v", err)
}
