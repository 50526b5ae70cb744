package filecopy

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// UploadFile accepts everything, except what summary says.
func (r runner) UploadFile(_ context.Context, in *connect.ClientStream[skerryv1.UploadFileRequest]) (*connect.Response[skerryv1.UploadFileResponse], error) {
	for in.Receive() {
	}
	if r.dataErr != nil {
		return nil, r.dataErr
	}
	return connect.NewResponse(&skerryv1.UploadFileResponse{Archive: r.summary}), in.Err()
}

func contents(dir string) string {
	var all []string
	for _, name := range []string{"a", "b", "extra"} {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			all = append(all, name+"="+string(text))
		}
	}
	return strings.Join(all, " ")
}

func TestDownloadRemovesOnlyWhatWasUploaded(t *testing.T) {
	const all = "a=old b=old extra=old"
	refusedB := []*skerryv1.Skipped{{Path: "p/b", Reason: "refused"}}
	for name, tt := range map[string]struct {
		upload runner
		dryRun bool
		// runner is that of the upload.
		runner string
		// damage gets the record. edit and during get the local directory, before and after the download is planned.
		damage, edit, during func(t *testing.T, path string)
		want                 string
	}{
		"uploaded":           {want: "a=new b=new"},
		"dry run":            {dryRun: true, want: all},
		"another runner":     {runner: "other", want: all},
		"failed upload":      {upload: runner{dataErr: io.ErrUnexpectedEOF}, want: all},
		"refused file":       {upload: runner{summary: &skerryv1.ArchiveSummary{Skipped: refusedB, SkippedCount: 1}}, want: "a=new b=old"},
		"unlisted refusals":  {upload: runner{summary: &skerryv1.ArchiveSummary{Skipped: refusedB, SkippedCount: 2}}, want: all},
		"refused directory":  {upload: runner{summary: &skerryv1.ArchiveSummary{Skipped: []*skerryv1.Skipped{{Path: "p"}}, SkippedCount: 1}}, want: all},
		"damaged record":     {damage: func(t *testing.T, file string) { writeFiles(t, "", "junk", file) }, want: all},
		"emptied":            {edit: func(t *testing.T, dir string) { writeFiles(t, dir, "", "extra") }, want: "a=new b=new extra="},
		"edit in a download": {during: func(t *testing.T, dir string) { writeFiles(t, dir, "mine", "b") }, want: "a=new b=mine extra=old"},
		"edit before delete": {during: func(t *testing.T, dir string) { writeFiles(t, dir, "mine", "extra") }, want: "a=new b=new extra=mine"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cache := t.TempDir(), t.TempDir()
			writeFiles(t, dir, "old", "a", "b", "extra")
			up := Sync{Options: Options{Overwrite: true, DryRun: tt.dryRun}, API: serve(t, tt.upload), Workspace: &skerryv1.WorkspaceSelector{Runner: tt.runner}, CacheDir: cache}
			local := openDir(t, dir)
			if _, err := up.Push(t.Context(), local, "p"); (err != nil) != (tt.upload.dataErr != nil) {
				t.Fatal(err)
			}
			if tt.damage != nil {
				tt.damage(t, newSyncedFiles(cache, local, &remote{}).file(pair{local.Path, "p"}))
			}
			if tt.edit != nil {
				tt.edit(t, dir)
			}
			down := Sync{Options: Options{Overwrite: true, Delete: true, KeepEdits: true}, API: serve(t, runner{archive: archiveOf("new", "a", "b")}), CacheDir: cache}
			if name == "refused file" {
				down.API = serve(t, runner{archive: archiveOf("new", "a")})
			}
			down.Progress = func(uint64) io.Writer {
				if tt.during != nil {
					tt.during(t, dir)
				}
				return io.Discard
			}
			report, err := down.Pull(t.Context(), "p", openDir(t, dir))
			if got := contents(dir); err != nil || got != tt.want || (len(report.Failures) == 0) != (name == "uploaded") {
				t.Errorf("got %s, want %s; report %+v, error %v", got, tt.want, report, err)
			}
		})
	}
}

func TestUnrecordedSyncWarns(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, "old", "a")
	s := Sync{Options: Options{Overwrite: true}, API: serve(t, runner{}), CacheDir: filepath.Join(dir, "a", "cache")}
	if report, err := s.Push(t.Context(), openDir(t, dir), "p"); err != nil || len(report.Failures) > 0 || len(report.Warnings) != 1 {
		t.Errorf("report %+v, error %v", report, err)
	}
}
