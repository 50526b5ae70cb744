package cli

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// findVersion returns a version, and a selector that keeps naming it if another is declared.
func findVersion(ctx context.Context, c *client.Client, sel *skerryv1.ArtifactSelector) (*skerryv1.ArtifactSelector, *skerryv1.ArtifactVersion, error) {
	res, err := c.Artifacts.GetArtifact(ctx, connect.NewRequest(&skerryv1.GetArtifactRequest{Artifact: sel, Limit: 1}))
	if err != nil {
		return nil, nil, err
	}
	v := res.Msg.GetArtifact().GetLatest()
	if list := res.Msg.GetVersions(); len(list) > 0 {
		v = list[0]
	}
	return &skerryv1.ArtifactSelector{Id: res.Msg.GetArtifact().GetId(), Version: v.GetNumber()}, v, nil
}

// listArtifact prints the listing of a version that is a directory.
func listArtifact(ctx context.Context, a *app, c *client.Client, sel *skerryv1.ArtifactSelector) error {
	for offset := uint64(1); offset != 0; {
		res, err := c.Artifacts.ReadArtifact(ctx, connect.NewRequest(&skerryv1.ReadArtifactRequest{Artifact: sel, Offset: offset}))
		if err == nil {
			err = a.printf("%s", res.Msg.GetText())
		}
		if err != nil {
			return err
		}
		offset = res.Msg.GetNextOffset()
	}
	return nil
}

// getArtifact writes a version to a local file, or a directory's files into a local directory.
func (a *app) getArtifact(ctx context.Context, c *client.Client, sel *skerryv1.ArtifactSelector, local string) (*skerryv1.ArtifactVersion, error) {
	sel, v, err := findVersion(ctx, c, sel)
	if err != nil {
		return nil, err
	}
	download := func(w io.Writer) error {
		_, err := filecopy.DownloadArtifact(ctx, c.Artifacts, sel, w)
		return err
	}
	backups := a.newBackups()
	defer func() { a.noteBackups(backups.Finish()) }()
	if v.GetPreview() != skerryv1.PreviewDirectory {
		return v, backups.Write(local, 0o644, func(f *os.File) error { return download(f) })
	}
	archive := instanceio.Pipe(download)
	defer func() { _ = archive.Close() }()
	var watch filecopy.RuleWatch
	var times filecopy.DownloadTimes
	parent, name := filepath.Split(filepath.Clean(local))
	err = filecopy.Unpack(archive, cmp.Or(parent, "."), name, io.Discard, &watch, backups, &times)
	times.Finish()
	a.warnAll(watch.Warnings(ctx))
	return v, err
}
