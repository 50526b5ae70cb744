package filecopy

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// dirRunner serves a local directory as a workspace, and discards uploads.
type dirRunner struct {
	skerryv1connect.UnimplementedFileServiceHandler
	dir string
}

func (dirRunner) UploadFile(_ context.Context, in *connect.ClientStream[skerryv1.UploadFileRequest]) (*connect.Response[skerryv1.UploadFileResponse], error) {
	for in.Receive() {
	}
	return connect.NewResponse(&skerryv1.UploadFileResponse{}), in.Err()
}

func (r dirRunner) DownloadFile(_ context.Context, req *connect.Request[skerryv1.DownloadFileRequest], out *connect.ServerStream[skerryv1.DownloadFileResponse]) error {
	out.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Header{Header: &skerryv1.FileInfo{}}})
	var archive bytes.Buffer
	w, res := tar.NewWriter(&archive), &skerryv1.DownloadFileResponse{}
	for _, name := range req.Msg.Entries {
		content, _ := os.ReadFile(filepath.Join(r.dir, string(name)))
		w.WriteHeader(&tar.Header{Name: string(name), Size: int64(len(content))})
		w.Write(content)
	}
	if w.Close(); req.Msg.Archive {
		return out.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Data{Data: archive.Bytes()}})
	}
	fs.WalkDir(os.DirFS(r.dir), ".", func(p string, e fs.DirEntry, err error) error {
		content, _ := os.ReadFile(filepath.Join(r.dir, p))
		target, _ := os.Readlink(filepath.Join(r.dir, p))
		sum := sha256.Sum256(content)
		if p != "." {
			res.Manifest = append(res.Manifest, &skerryv1.ManifestEntry{Path: []byte(p), Type: (&node{mode: e.Type()}).kind(), Mode: 0o644, Size: uint64(len(content)), Sha256: sum[:], SymlinkTarget: []byte(target)})
		}
		if e.Name() == ignoreName {
			res.IgnoreFiles = append(res.IgnoreFiles, &skerryv1.IgnoreFile{Directory: []byte(strings.TrimPrefix(path.Dir(p), ".")), Text: content})
		}
		return err
	})
	return out.Send(res)
}

func serveDir(t *testing.T, dir string) Files {
	_, handler := skerryv1connect.NewFileServiceHandler(dirRunner{dir: dir})
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return skerryv1connect.NewFileServiceClient(server.Client(), server.URL)
}

// ruleChanges start with a source s and a destination d, which ignores its data/mine.csv.
var ruleChanges = map[string]struct {
	script  string
	exposes bool
}{
	"rule removed":         {"echo '*.o' >s/.gitignore", true},
	"directory rule":       {"echo data/ >d/.gitignore; echo '*.o' >s/.gitignore", true},
	"shared directory":     {"echo data/ >d/.gitignore; echo '*.o' >s/.gitignore; mkdir s/data; touch s/data/theirs", true},
	"new file negates":     {"mkdir s/data; echo '!*.csv' >s/data/.gitignore", true},
	"negates a global one": {"mkdir -p .config/git; mv d/.gitignore .config/git/ignore; echo '!*.csv' >s/.gitignore", true},
	"becomes a symlink":    {"ln -s a s/.gitignore", true},
	"becomes a directory":  {"mkdir s/.gitignore; touch s/.gitignore/f", true},
	"rule kept":            {`printf '*.o\n*.csv' >s/.gitignore`, false},
	"rule reworded":        {"echo data/ >d/.gitignore; echo '*.csv' >s/.gitignore", false},
	"rule moved":           {"echo '*.o' >s/.gitignore; mkdir s/data; echo '*.csv' >s/data/.gitignore", false},
	"a nested file":        {"echo '*.o' >s/.gitignore; cp d/.gitignore d/data", false},
	"the exclude file":     {"echo '*.o' >s/.gitignore; repo d; cp d/.gitignore d/.git/info/exclude", false},
	"the source has it":    {"echo '*.o' >s/.gitignore; cp -r d/data s", false},
}

const beforeRuleChange = "mkdir -p s d/data; touch s/a d/data/mine.csv; echo '*.csv' >d/.gitignore; "

func TestDownloadKeepsRulesThatProtectFiles(t *testing.T) {
	for name, tt := range ruleChanges {
		for _, deletes := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", deletes), func(t *testing.T) {
				home := newHome(t, beforeRuleChange+tt.script)
				s := Sync{Backups: &Backups{Dir: t.TempDir()}, Options: Options{Overwrite: true, Delete: deletes}, API: serveDir(t, home+"/s")}
				report, err := s.Pull(t.Context(), "", openDir(t, home+"/d"))
				if failures := fmt.Sprint(report.Failures); err != nil || tt.exposes != strings.Contains(failures, "data/mine.csv") || !tt.exposes && failures != "[]" {
					t.Errorf("error %v, failures %s", err, failures)
				}
				if rules, _ := os.ReadFile(home + "/d/.gitignore"); !tt.exposes && len(report.Changes) == 0 || tt.exposes && bytes.Contains(rules, []byte("*.o")) {
					t.Errorf("changes %v, rules %q", report.Changes, rules)
				}
				s.Delete = true
				if _, err := s.Pull(t.Context(), "", openDir(t, home+"/d")); err != nil {
					t.Fatal(err)
				}
				for _, name := range []string{"a", "data/mine.csv"} {
					if _, err := os.Stat(home + "/d/" + name); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

func TestUploadNamesFilesThatLoseProtection(t *testing.T) {
	home := newHome(t, beforeRuleChange+ruleChanges["rule removed"].script)
	for _, deletes := range []bool{false, true} {
		report, err := Sync{Options: Options{Overwrite: true, Delete: deletes}, API: serveDir(t, home+"/d")}.Push(t.Context(), openDir(t, home+"/s"), ".")
		if err != nil {
			t.Fatal(err)
		}
		warned, failed := strings.Contains(fmt.Sprint(report.Warnings), "data/mine.csv"), strings.Contains(fmt.Sprint(report.Failures), "data/mine.csv")
		if warned == deletes || failed != deletes || strings.Contains(fmt.Sprint(report.Changes), ignoreName) == deletes {
			t.Errorf("report %+v", report)
		}
	}
}

func TestCopyNamesFilesThatLoseProtection(t *testing.T) {
	for name, tt := range ruleChanges {
		if name == "becomes a directory" { // a copy refuses that
			continue
		}
		t.Run(name, func(t *testing.T) {
			home := newHome(t, beforeRuleChange+tt.script+"; tar cf s.tar -C s .")
			archive, _ := os.ReadFile(home + "/s.tar")
			var watch RuleWatch
			_, err := UnpackContents(bytes.NewReader(archive), home, "d", io.Discard, &watch, &Backups{Dir: t.TempDir()}, &DownloadTimes{})
			if warnings := watch.Warnings(t.Context()); err != nil || tt.exposes != strings.Contains(fmt.Sprint(warnings), "mine.csv") || !tt.exposes && warnings != nil {
				t.Errorf("error %v, warnings %v", err, warnings)
			}
		})
	}
}
