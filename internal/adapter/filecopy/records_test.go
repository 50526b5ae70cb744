package filecopy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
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
	return connect.NewResponse(&skerryv1.UploadFileResponse{Archive: r.summary, KeptTimes: new(!r.dropsTimes), Snapshot: &skerryv1.Snapshot{Parent: r.parent}}), in.Err()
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
		// workspace is that of the upload, if it is another.
		workspace string
		// damage gets the record. edit and during get the local directory, before and after the download is planned.
		damage, edit, during func(t *testing.T, path string)
		want                 string
	}{
		"uploaded":           {want: "a=new b=new"},
		"dry run":            {dryRun: true, want: all},
		"another workspace":  {workspace: "fork", want: all},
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
			tt.upload.id = cmp.Or(tt.workspace, "own")
			up := Sync{Options: Options{Overwrite: true, DryRun: tt.dryRun}, API: serve(t, tt.upload), CacheDir: cache}
			local := openDir(t, dir)
			if _, err := up.Push(t.Context(), local, "p"); (err != nil) != (tt.upload.dataErr != nil) {
				t.Fatal(err)
			}
			if tt.damage != nil {
				tt.damage(t, openRecord(cache, pair{local.Path, "p"}, "own", "").file())
			}
			if tt.edit != nil {
				tt.edit(t, dir)
			}
			down := Sync{Options: Options{Delete: true}, Backups: &Backups{Dir: t.TempDir()}, API: serve(t, runner{id: "own", archive: archiveOf("new", "a", "b")}), CacheDir: cache}
			if name == "refused file" {
				down.API = serve(t, runner{id: "own", archive: archiveOf("new", "a")})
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

func (r runner) FileHistory(context.Context, *connect.Request[skerryv1.FileHistoryRequest]) (*connect.Response[skerryv1.FileHistoryResponse], error) {
	digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(r.had)))
	return connect.NewResponse(&skerryv1.FileHistoryResponse{Revisions: []*skerryv1.FileRevision{{PreviousDigest: digest}}}), nil
}

func writeReleasedRecord(t *testing.T, cache string, at pair, content string, names ...string) {
	type file struct {
		Size int64
		Sum  [sha256.Size]byte
	}
	files := map[string]file{}
	for _, name := range names {
		files[name] = file{int64(len(content)), sha256.Sum256([]byte(content))}
	}
	var data strings.Builder
	if err := gob.NewEncoder(&data).Encode(files); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, "", data.String(), recordFile(cache, "synced.v1", []string{at.local, at.remote, "", "", ""}))
}

func TestRecordWithoutAWorkspaceNeedsItsHistory(t *testing.T) {
	for name, record := range map[string]func(t *testing.T, cache, dir string){
		"version 1": func(t *testing.T, cache, dir string) { writeReleasedRecord(t, cache, pair{dir, "p"}, "old", "a", "b") },
		"version 1, a parent": func(t *testing.T, cache, dir string) {
			writeReleasedRecord(t, cache, pair{filepath.Dir(dir), "."}, "old", "p/a", "p/b")
		},
		"an older coordinator": func(t *testing.T, cache, dir string) {
			if _, err := (Sync{API: serve(t, runner{content: "old"}), CacheDir: cache}).Push(t.Context(), openDir(t, dir), "p"); err != nil {
				t.Fatal(err)
			}
		},
	} {
		for _, id := range []string{"", "upgraded"} {
			for had, want := range map[string]string{"old": "a=new b=new", "a fork's": "a=old b=old"} {
				dir, cache := filepath.Join(t.TempDir(), "p"), t.TempDir()
				writeFiles(t, dir, "old", "a", "b")
				record(t, cache, dir)
				down := Sync{API: serve(t, runner{id: id, had: had, archive: archiveOf("new", "a", "b")}), CacheDir: cache, Backups: &Backups{Dir: t.TempDir()}}
				report, err := down.Pull(t.Context(), "p", openDir(t, dir))
				if got := contents(dir); err != nil || got != want {
					t.Errorf("%s, id %q, the history has %s: got %s; report %+v, error %v", name, id, had, got, report, err)
				}
			}
		}
	}
}

func TestReplacedFileIsKeptUnlessTheWorkspaceHasIt(t *testing.T) {
	for expired, want := range map[bool]int{false: 0, true: 2} {
		dir, cache, backups := t.TempDir(), t.TempDir(), &Backups{Dir: t.TempDir()}
		for _, content := range []string{"old", "new"} {
			down := Sync{API: serve(t, runner{id: "own", content: content, expired: expired, archive: archiveOf(content, "a", "b")}), CacheDir: cache, Backups: backups}
			if _, err := down.Pull(t.Context(), "p", openDir(t, dir)); err != nil {
				t.Fatal(err)
			}
		}
		if kept := backups.Finish(); contents(dir) != "a=new b=new" || len(kept) != want {
			t.Errorf("expired %v: %s, backups %v", expired, contents(dir), kept)
		}
	}
}

func TestConcurrentCopiesShareARecord(t *testing.T) {
	const copies = 16
	cache := t.TempDir()
	var all sync.WaitGroup
	for i := range copies {
		r := openRecord(cache, pair{fmt.Sprint("/home/p/", i), fmt.Sprint("project/", i)}, "own")
		r.agree("f", version{Kind: "file", Size: int64(i)})
		all.Go(func() {
			if err := r.save(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if r := openRecord(cache, pair{"/home/p", "project"}, "own"); len(r.stored) != copies || r.shared("7/f").Size != 7 {
		t.Error(r.stored)
	}
}

func TestUploadNamesWhatACommandChangedAfterTheComparison(t *testing.T) {
	for parent, want := range map[string]string{"": "[]", "later": "[{p/a later skerry workspace restore later --path ./p/a --workspace own}]"} {
		dir := t.TempDir()
		up := Sync{API: serve(t, runner{id: "own", parent: parent}), CacheDir: t.TempDir()}
		var report *Report
		for _, content := range []string{"new", "mine"} {
			writeFiles(t, dir, content, "a")
			var err error
			if report, err = up.Push(t.Context(), openDir(t, dir), "p"); err != nil {
				t.Fatal(err)
			}
		}
		if got := fmt.Sprint(report.Overwritten); got != want || len(report.Changes) != 1 {
			t.Errorf("got %s, want %s; report %+v", got, want, report)
		}
	}
}

func TestOwnWorkIsKeptAlthoughTheWorkspaceHasIt(t *testing.T) {
	dir, cache, backups := t.TempDir(), t.TempDir(), &Backups{Dir: t.TempDir()}
	writeFiles(t, dir, "old", "a", "b")
	for _, content := range []string{"old", "new"} {
		down := Sync{API: serve(t, runner{id: "own", content: content, archive: archiveOf(content, "a", "b")}), CacheDir: cache, Backups: backups}
		if _, err := down.Pull(t.Context(), "p", openDir(t, dir)); err != nil {
			t.Fatal(err)
		}
	}
	if kept := backups.Finish(); contents(dir) != "a=new b=new" || len(kept) != 2 {
		t.Errorf("%s, backups %v", contents(dir), kept)
	}
}

func TestAnEditIsNotTakenForAnInterruptedDownload(t *testing.T) {
	dir, cache := t.TempDir(), t.TempDir()
	pull := func(r runner) {
		r.id = "own"
		s := Sync{Backups: &Backups{Dir: t.TempDir()}, API: serve(t, r), CacheDir: cache}
		s.Pull(t.Context(), "p", openDir(t, dir))
	}
	pull(runner{only: []string{"a"}, content: "old", archive: archiveOf("old", "a")})
	pull(runner{only: []string{"a"}, dataErr: io.ErrUnexpectedEOF})
	up := Sync{API: serve(t, runner{id: "own", only: []string{"a"}}), CacheDir: cache}
	if _, err := up.Push(t.Context(), openDir(t, dir), "p"); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, dir, "new", "a")
	pull(runner{only: []string{"a"}, content: "fix", archive: archiveOf("fix", "a")})
	if got := contents(dir); got != "a=new" {
		t.Errorf("got %s, but both sides have changed the file", got)
	}
}
