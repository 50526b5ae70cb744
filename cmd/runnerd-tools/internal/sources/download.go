package sources

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	maxDownload     = 5 << 30
	maxDownloadTime = 6 * time.Hour
	maxPartials     = 4
)

// NewDownloader sets up the worker that downloads one source's candidates. Its setting is the source's name.
func NewDownloader(w *toolkit.Worker) error {
	d := &downloader{worker: w, client: outbound.New(w.HTTP),
		jobs:      diskcache.Cache[toolspec.DownloadJob]{Dir: "jobs", Entries: keptEntries, Lifetime: keptFor},
		completed: diskcache.Cache[completedCall]{Dir: "calls", Entries: keptEntries, Lifetime: keptFor}}
	for slot := range maxPartials {
		if info, err := os.Stat(partialPath(slot)); err == nil && time.Since(info.ModTime()) > partialLifetime {
			partialAt(partialPath(slot), "").discard()
		}
	}
	toolkit.HandleLasting(w, "artifact_download", d.download)
	toolkit.Handle(w, "job", d.job)
	return w.Settings(&d.source)
}

type downloader struct {
	worker    *toolkit.Worker
	source    string
	client    outbound.Client
	jobs      diskcache.Cache[toolspec.DownloadJob]
	completed diskcache.Cache[completedCall] // by the call's fingerprint
	partials  [maxPartials]sync.Mutex        // a URL always uses the same temporary file
}

type completedCall struct {
	Job    toolspec.DownloadJob
	Digest string
}

func partialPath(slot int) string { return fmt.Sprint("partial-", slot) }

// download verifies the content in a temporary file before it changes the workspace.
func (d *downloader) download(ctx context.Context, call toolkit.Call, a toolspec.Download) (toolkit.Result, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, maxDownloadTime, problem.Limit("candidateId", "6 hours", "repeat the call to continue").Retry())
	defer cancel()
	slot := int(crc32.ChecksumIEEE([]byte(a.Candidate.SourceURL)) % maxPartials)
	part := partialAt(partialPath(slot), fmt.Sprint(a.Candidate.SourceURL, a.Candidate.Checksum))
	defer d.worker.Report(call, part.status)()
	d.partials[slot].Lock()
	defer d.partials[slot].Unlock()
	home := remote.ByID(d.worker.API(call.Credential), call.Workspace)
	if earlier, ok := d.completed.Get(call.Fingerprint()); ok && earlier.isIn(ctx, home) {
		return successful(earlier.Job), nil
	}
	job := toolspec.DownloadJob{Status: "completed", JobID: d.source + "." + rand.Text(), CandidateID: a.Candidate.ID, Untrusted: true}
	digest, err := d.fetch(ctx, call, a.Candidate, part, &job)
	if err != nil {
		return unsuccessful(ctx, job, err), nil
	}
	job.FinalPath = cmp.Or(a.Destination, "downloads/"+fileName(a.Candidate))
	header := &skerryv1.UploadHeader{Workspace: home.At, Path: job.FinalPath, Digest: digest, Concurrent: new(true)}
	if err := remote.RetryIf(ctx, client.Temporary, func() error { return upload(ctx, home.API.Files, header, part.path) }); err != nil {
		if offset, _ := part.resumeAt(); offset == 0 {
			part.discard()
		}
		return toolkit.Result{}, destinationError(err)
	}
	if part.discard(); a.Declare {
		d.declare(ctx, home, a.Candidate, &job)
	}
	_ = errors.Join(d.jobs.Put(job.JobID, job), d.completed.Put(call.Fingerprint(), completedCall{job, digest})) // the path also identifies the file
	return successful(job), nil
}

// isIn reports whether the workspace still has the downloaded file.
func (c completedCall) isIn(ctx context.Context, home remote.Workspace) bool {
	res, err := remote.Call(ctx, home.API.Files.ReadFile, &skerryv1.ReadFileRequest{Workspace: home.At, Path: c.Job.FinalPath, Limit: 1, Live: new(false)})
	return err == nil && res.File.GetDigest() == c.Digest
}

func successful(job toolspec.DownloadJob) toolkit.Result {
	text := fmt.Sprintf("completed: jobId %s wrote %d bytes to %s (%s); %s", job.JobID, job.BytesDownloaded, job.FinalPath, job.ActualChecksum, outbound.Untrusted)
	if job.ArtifactID != "" {
		text += fmt.Sprintf("\nartifact: %s (%s)", job.ArtifactName, job.ArtifactID)
	}
	if job.Warning != "" {
		text += "\nwarning: " + job.Warning
	}
	return toolkit.Result{Value: job, Text: []string{text}}
}

// fetch completes and verifies the temporary file. It returns the file's digest, and records its size and checksum in job.
func (d *downloader) fetch(ctx context.Context, call toolkit.Call, c toolspec.Candidate, part *partial, job *toolspec.DownloadJob) (string, error) {
	if limit, tooLarge := sizeLimit(c); c.ExpectedBytes != nil && *c.ExpectedBytes > limit {
		return "", tooLarge
	}
	algorithm, sum, err := newChecksum(c.Checksum)
	if err != nil {
		return "", err
	}
	err = part.complete(ctx, d.client, call, c)
	if job.BytesDownloaded = part.size.Load(); err != nil {
		return "", err
	}
	digest := sha256.New()
	err = copyFile(io.MultiWriter(sum, digest), part.path)
	if job.ActualChecksum = fmt.Sprintf("%s:%x", algorithm, sum.Sum(nil)); err == nil {
		err = verify(c, algorithm, job)
	}
	if err != nil {
		part.discard()
	}
	return fmt.Sprintf("sha256:%x", digest.Sum(nil)), err
}

func copyFile(to io.Writer, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(to, file)
	return err
}

func verify(c toolspec.Candidate, algorithm string, job *toolspec.DownloadJob) error {
	switch {
	case c.ExpectedBytes != nil && *c.ExpectedBytes != job.BytesDownloaded:
		return mismatch("received %d bytes instead of %d", job.BytesDownloaded, *c.ExpectedBytes)
	case c.Checksum != nil && !strings.EqualFold(algorithm+":"+c.Checksum.Value, job.ActualChecksum):
		return mismatch("the checksum is %s instead of %.64s", job.ActualChecksum, c.Checksum.Value)
	}
	return nil
}

func mismatch(format string, args ...any) error {
	return problem.New(connect.CodeInvalidArgument, problem.DigestMismatch, "query the source again", format, args...)
}

func sizeLimit(c toolspec.Candidate) (int64, *problem.Error) {
	if c.Kind == "paper" {
		return toolspec.MaxPaperBytes, problem.Limit("candidateId", "50 MiB", "choose a smaller file")
	}
	return maxDownload, problem.Limit("candidateId", "5 GiB", "choose a smaller file")
}

func newChecksum(c *toolspec.Checksum) (string, hash.Hash, error) {
	switch {
	case c == nil || strings.EqualFold(c.Algorithm, "sha256"):
		return "sha256", sha256.New(), nil
	case strings.EqualFold(c.Algorithm, "md5"):
		return "md5", md5.New(), nil
	}
	return "", nil, outbound.Failed("the checksum algorithm %.20q is neither sha256 nor md5", c.Algorithm)
}

// fileName reduces the name that the server chose to one visible path component.
func fileName(c toolspec.Candidate) string {
	address, _, _ := strings.Cut(c.SourceURL, "?")
	return cmp.Or(strings.TrimLeft(path.Base(strings.ReplaceAll(cmp.Or(c.LogicalName, address), `\`, "/")), "./"), "download")
}

func unsuccessful(ctx context.Context, job toolspec.DownloadJob, err error) toolkit.Result {
	p := outbound.Explain(ctx, err)
	job.Status, job.Error = "failed", &toolspec.DownloadError{Code: p.Reason, Message: p.Message, Retryable: p.Retryable}
	if p.Retryable {
		p.Remedy = "repeat the call; it continues where this one stopped if the server allows that"
	}
	if ctx.Err() != nil {
		job.Status = "cancelled"
	} else if p.Reason == problem.PermissionDenied {
		job.Status = "denied"
	}
	return toolkit.Result{Value: job, Text: []string{fmt.Sprintf("%s, and nothing was written: %s: %s\nremedy: %s", job.Status, p.Reason, p.Message, p.Remedy)}}
}

func upload(ctx context.Context, files skerryv1connect.FileServiceClient, header *skerryv1.UploadHeader, path string) error {
	content, err := os.Open(path)
	if err != nil {
		return err
	}
	defer content.Close()
	stream := files.UploadFile(ctx)
	err = stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: header}})
	for buffer := make([]byte, 512<<10); err == nil; {
		var n int
		if n, err = content.Read(buffer); n > 0 {
			err = stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Data{Data: buffer[:n]}})
		}
	}
	_, err = stream.CloseAndReceive() // the digest rejects incomplete content
	return err
}

// destinationError restates an upload's error in terms of artifact_download.
func destinationError(err error) error {
	p := problem.Of(err)
	wire, ok := errors.AsType[*connect.Error](err)
	if !ok || p.GetField() != "path" && p.GetReason() != problem.AlreadyExists {
		return err
	}
	message := strings.TrimSuffix(strings.TrimPrefix(wire.Message(), p.Field+": "), "; "+p.Remedy)
	return &problem.Error{Code: wire.Code(), Reason: p.Reason, Field: "destinationPath", Message: message, Limit: p.Limit, Remedy: "choose another destinationPath"}
}

func (d *downloader) job(_ context.Context, _ toolkit.Call, a toolspec.DownloadRef) (toolkit.Result, error) {
	job, ok := d.jobs.Get(a.JobID)
	if !ok {
		return toolkit.Result{}, toolkit.Missing("artifactJobId", "give the file's path instead", "no recently completed download has the ID %q", a.JobID)
	}
	return toolkit.Result{Value: job, Text: []string{job.FinalPath}}, nil
}
