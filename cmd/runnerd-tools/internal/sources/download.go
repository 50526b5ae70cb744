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
	"io"
	"net/http"
	"os"
	"path"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const maxDownload = 5 << 30

// NewDownloader sets up the worker that downloads one source's candidates. Its setting is the source's name.
func NewDownloader(w *toolkit.Worker) error {
	d := &downloader{worker: w, client: outbound.New(w.HTTP), jobs: diskcache.Cache[toolspec.DownloadJob]{Dir: "jobs", Entries: keptEntries, Lifetime: keptFor}}
	toolkit.Handle(w, "artifact_download", d.download)
	toolkit.Handle(w, "job", d.job)
	return w.Settings(&d.source)
}

type downloader struct {
	worker *toolkit.Worker
	source string
	client outbound.Client
	jobs   diskcache.Cache[toolspec.DownloadJob]
	spool  sync.Mutex // limits the temporary files to one
}

// download verifies the content in a temporary file before it changes the workspace.
func (d *downloader) download(ctx context.Context, call toolkit.Call, a toolspec.Download) (toolkit.Result, error) {
	d.spool.Lock()
	defer d.spool.Unlock()
	file, err := os.CreateTemp(".", "download")
	if err != nil {
		return toolkit.Result{}, err
	}
	defer file.Close()
	_ = os.Remove(file.Name()) // a crash then leaves nothing behind
	job := toolspec.DownloadJob{Status: "completed", JobID: d.source + "." + rand.Text(), CandidateID: a.Candidate.ID, Untrusted: true}
	digest := sha256.New()
	if err := d.fetch(ctx, call, a.Candidate, io.MultiWriter(file, digest), &job); err != nil {
		return unsuccessful(ctx, job, err), nil
	}
	job.FinalPath = cmp.Or(a.Destination, "downloads/"+fileName(a.Candidate))
	header := &skerryv1.UploadHeader{Workspace: &skerryv1.WorkspaceSelector{Runner: call.Runner}, Path: job.FinalPath, Digest: fmt.Sprintf("sha256:%x", digest.Sum(nil)), Concurrent: new(true)}
	if err := upload(ctx, d.worker.API(call.Credential).Files, header, io.NewSectionReader(file, 0, job.BytesDownloaded)); err != nil {
		return toolkit.Result{}, destinationError(err)
	}
	_ = d.jobs.Put(job.JobID, job) // the path also identifies the file
	return toolkit.Result{Value: job, Text: []string{fmt.Sprintf("completed: jobId %s wrote %d bytes to %s (%s); %s",
		job.JobID, job.BytesDownloaded, job.FinalPath, job.ActualChecksum, outbound.Untrusted)}}, nil
}

// fetch copies the candidate to w, and records its size and checksum in job.
func (d *downloader) fetch(ctx context.Context, call toolkit.Call, c toolspec.Candidate, w io.Writer, job *toolspec.DownloadJob) error {
	limit, tooLarge := sizeLimit(c)
	if c.ExpectedBytes != nil && *c.ExpectedBytes > limit {
		return tooLarge
	}
	algorithm, sum, err := newChecksum(c.Checksum)
	if err != nil {
		return err
	}
	// Otherwise net/http unpacks a .gz file that is served with Content-Encoding.
	res, err := d.client.Get(ctx, c.SourceURL, http.Header{"Accept-Encoding": {"identity"}}, call.AllowsDomain)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.ContentLength > limit {
		return tooLarge
	}
	if job.BytesDownloaded, err = io.Copy(io.MultiWriter(w, sum), io.LimitReader(res.Body, limit+1)); err != nil {
		return err
	}
	if job.BytesDownloaded > limit {
		return tooLarge
	}
	job.ActualChecksum = fmt.Sprintf("%s:%x", algorithm, sum.Sum(nil))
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
	if ctx.Err() != nil {
		job.Status = "cancelled"
	} else if p.Reason == problem.PermissionDenied {
		job.Status = "denied"
	}
	return toolkit.Result{Value: job, Text: []string{fmt.Sprintf("%s, and nothing was written: %s: %s\nremedy: %s", job.Status, p.Reason, p.Message, p.Remedy)}}
}

func upload(ctx context.Context, files skerryv1connect.FileServiceClient, header *skerryv1.UploadHeader, content io.Reader) error {
	stream := files.UploadFile(ctx)
	err := stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: header}})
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
