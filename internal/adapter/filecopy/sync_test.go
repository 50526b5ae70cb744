package filecopy

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/makefile"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// runner lists the files a and b, each with the content "new", and sends archive for them. It has no Makefile.
type runner struct {
	skerryv1connect.UnimplementedFileServiceHandler
	archive []byte
	// listErr and dataErr end the streams.
	listErr, dataErr error
	// kind is the type of the requested path.
	kind    string
	running []string
	// only replaces the listed names.
	only []string
	// summary is the result of an upload.
	summary *skerryv1.ArchiveSummary
	// id is the workspace's, content replaces "new", and had is the content that its history has for every path.
	id, content, had string
	// expired removes the earlier snapshots.
	expired bool
	// parent is the snapshot before an upload. Its files have other content.
	parent string
	// dropsTimes makes it ignore keep_times, as release 0.7 does.
	dropsTimes bool
}

func (r runner) DownloadFile(_ context.Context, req *connect.Request[skerryv1.DownloadFileRequest], out *connect.ServerStream[skerryv1.DownloadFileResponse]) error {
	out.ResponseHeader().Set(skerryv1.HeaderWorkspace, r.id)
	isMakefile := slices.Contains(makefile.UsualNames(), path.Base(req.Msg.Path))
	if isMakefile || req.Msg.Manifest && req.Msg.Snapshot != "" && r.expired {
		return connect.NewError(connect.CodeNotFound, io.EOF)
	}
	out.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Header{Header: &skerryv1.FileInfo{Path: req.Msg.Path, Type: r.kind}}, RunningExecutions: r.running, Snapshot: "s"})
	if !req.Msg.Manifest {
		out.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Data{Data: r.archive}})
		return r.dataErr
	}
	if r.parent != "" && req.Msg.Snapshot == r.parent {
		r.content = "fix"
	}
	sum := sha256.Sum256([]byte(cmp.Or(r.content, "new")))
	if r.only == nil {
		r.only = []string{"a", "b"}
	}
	for _, name := range r.only {
		out.Send(&skerryv1.DownloadFileResponse{Manifest: []*skerryv1.ManifestEntry{{Path: []byte(name), Type: "file", Mode: 0o644, Size: 3, Sha256: sum[:]}}})
	}
	return r.listErr
}

func archiveOf(content string, names ...string) []byte {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for _, name := range names {
		w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
		io.WriteString(w, content)
	}
	w.Close()
	return data.Bytes()
}

func writeFiles(t *testing.T, dir, content string, names ...string) {
	t.Helper()
	for _, name := range names {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIncompletePullIsNoSuccess(t *testing.T) {
	whole, lost := archiveOf("new", "a", "b"), connect.NewError(connect.CodeUnavailable, io.ErrUnexpectedEOF)
	for name, tt := range map[string]struct {
		runner
		want string
	}{
		"complete":            {runner{archive: whole}, "a=new b=new"},
		"older runner":        {runner{archive: whole, kind: "file"}, "b=old extra=old"},
		"running execution":   {runner{archive: whole, running: []string{"exec_1"}}, "b=old extra=old"},
		"only skipped files":  {runner{only: []string{".env", ".git"}}, "b=old extra=old"},
		"broken list":         {runner{archive: whole, listErr: lost}, "b=old extra=old"},
		"broken between":      {runner{archive: whole[:1024], dataErr: lost}, "a=new b=old extra=old"},
		"ended between":       {runner{archive: whole[:1024]}, "a=new b=old extra=old"},
		"broken in last file": {runner{archive: whole[:1537], dataErr: lost}, "a=new b=old extra=old"},
		"ended in last file":  {runner{archive: whole[:1537]}, "a=new b=old extra=old"},
		"other content":       {runner{archive: archiveOf("bad", "a", "b")}, "b=old extra=old"},
		"other name":          {runner{archive: archiveOf("new", "a", ".bashrc")}, "a=new b=old extra=old"},
	} {
		t.Run(name, func(t *testing.T) {
			_, handler := skerryv1connect.NewFileServiceHandler(tt.runner)
			server, dir := httptest.NewServer(handler), t.TempDir()
			defer server.Close()
			writeFiles(t, dir, "old", "b", "extra")
			local, err := OpenLocal(dir, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer local.Close()
			s := Sync{Options: Options{Overwrite: true, Delete: true}, Backups: &Backups{Dir: t.TempDir()}, API: skerryv1connect.NewFileServiceClient(server.Client(), server.URL)}
			if report, err := s.Pull(t.Context(), "", local); (err == nil && len(report.Failures) == 0) != (name == "complete") {
				t.Errorf("report %+v, error %v", report, err)
			}
			var got []string
			entries, _ := os.ReadDir(dir)
			for _, e := range entries {
				content, _ := os.ReadFile(filepath.Join(dir, e.Name()))
				got = append(got, e.Name()+"="+string(content))
			}
			if strings.Join(got, " ") != tt.want {
				t.Errorf("got %v, want %s", got, tt.want)
			}
		})
	}
}

func serve(t *testing.T, r runner) Files {
	_, handler := skerryv1connect.NewFileServiceHandler(r)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return skerryv1connect.NewFileServiceClient(server.Client(), server.URL)
}

func TestDeletionBesideRunningExecutions(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, "new", "a", "b", "extra")
	api := serve(t, runner{running: []string{"exec_1"}})
	for _, s := range []Sync{{Options: Options{Delete: true, Overwrite: true, DryRun: true}}, {Options: Options{Delete: true, Overwrite: true}, Concurrent: new(true)}} {
		local, err := OpenLocal(dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer local.Close()
		s.API, s.Backups = api, &Backups{Dir: t.TempDir()}
		if report, err := s.Pull(t.Context(), "", local); err != nil || !slices.Equal(report.Changes, []Change{{"delete", "file", "extra"}}) {
			t.Errorf("report %+v, error %v", report, err)
		}
	}
}

func TestTrackedFilesAreNotIgnored(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, "*.log\nbuild/\n", ".gitignore", "other.log", "p/kept.log", "p/other.log", "p/build/deep/kept", "p/build/other")
	git := exec.Command("sh", "-ec", "git init -q; git add -f other.log p/kept.log p/build/deep/kept; git config core.fsmonitor 'touch ran'")
	git.Dir = dir
	if out, err := git.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	local, err := OpenLocal(dir+"/p", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	report, err := Sync{Options: Options{DryRun: true}, API: serve(t, runner{})}.Push(t.Context(), local, "p")
	want := []Change{{"create", "dir", "build"}, {"create", "dir", "build/deep"}, {"create", "file", "build/deep/kept"}, {"create", "file", "kept.log"}}
	if err != nil || !slices.Equal(report.Changes, want) || !slices.Equal(report.Ignored, []string{"build/other", "other.log"}) {
		t.Errorf("report %+v, error %v", report, err)
	}
	if _, err := os.Stat(dir + "/ran"); err == nil {
		t.Error("ran the repository's command")
	}
}

func TestUnreadableSourceDeletesNothing(t *testing.T) {
	dir := func(children map[string]*node) *node { return &node{mode: fs.ModeDir, children: children} }
	from := dir(map[string]*node{"closed": {mode: fs.ModeDir, err: fs.ErrPermission}})
	to := dir(map[string]*node{"closed": dir(map[string]*node{"f": {}})})
	p := planner{Options: Options{Delete: true}, record: openRecord("", pair{"/p", "."}), report: &Report{failed: map[string]bool{}}}
	if err := p.compare(t.Context(), ".", from, to, scopes{}); err != nil || len(p.deletions) > 0 || len(p.report.Failures) != 1 {
		t.Errorf("error %v, deletions %v, failures %v", err, p.deletions, p.report.Failures)
	}
}

func TestRulesThatProtectFilesAreNotReplaced(t *testing.T) {
	dir := func(rules string, children map[string]*node) *node {
		children[".gitignore"] = &node{size: int64(len(rules))}
		return &node{mode: fs.ModeDir, ignoreFile: rules, children: children}
	}
	for name, tt := range map[string]struct {
		source, dest, nested, exclude string
		kept                          bool
	}{
		"only the old rules": {source: "*.o", dest: "*.csv", kept: true},
		"both rules":         {source: "*.o\n*.csv", dest: "*.csv"},
		"a nested file":      {source: "*.o", dest: "*.so", nested: "*.csv"},
		"the exclude file":   {source: "*.o", dest: "*.so", exclude: "*.csv"},
	} {
		from, to := dir(tt.source, map[string]*node{}), dir(tt.dest, map[string]*node{"data": dir(tt.nested, map[string]*node{"mine.csv": {}})})
		p := planner{Options: Options{Delete: true, Overwrite: true}, record: openRecord("", pair{"/p", "."}), report: &Report{failed: map[string]bool{}}}
		p.source.top, p.dest = from, side{top: to, above: scope{}.with(&node{ignoreFile: tt.exclude})}
		err := p.compare(t.Context(), ".", from, to, scopes{dest: p.dest.above})
		p.settle()
		err = errors.Join(err, p.guardRules(t.Context(), true))
		lost := slices.ContainsFunc(p.deletions, func(s step) bool { return s.path == "data/mine.csv" })
		if err != nil || lost || (len(p.copies) == 0) != tt.kept || p.report.failed[".gitignore"] != tt.kept {
			t.Errorf("%s: error %v, deletions %v, copies %v, failures %v", name, err, p.deletions, p.copies, p.report.Failures)
		}
	}
}

func TestDigestCache(t *testing.T) {
	dir, cacheDir := t.TempDir(), t.TempDir()
	writeFiles(t, dir, "one", "f")
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	now := time.Now().UnixNano()
	for _, tt := range []struct {
		why, content string
		stamp        stamp
		want         string
	}{
		{"first read", "one", stamp{changed: 1}, "one"},
		{"same stamp", "two", stamp{changed: 1}, "one"},
		{"only the change time differs", "two", stamp{changed: 2}, "two"},
		{"recent file", "one", stamp{changed: now + int64(time.Hour)}, "one"},
		{"recent file with the same stamp", "two", stamp{changed: now + int64(time.Hour)}, "two"},
		{"no stamp", "one", stamp{}, "one"},
		{"still no stamp", "two", stamp{}, "two"},
	} {
		writeFiles(t, dir, tt.content, "f")
		n, c := &node{stamp: tt.stamp}, newDigestCache(cacheDir, dir)
		c.load()
		if err := c.fill(t.Context(), root, map[string]*node{"f": n}); err != nil || n.sum != sha256.Sum256([]byte(tt.want)) {
			t.Errorf("%s: not the digest of %q; error %v", tt.why, tt.want, err)
		}
	}
}

func TestBatchesKeepEveryStep(t *testing.T) {
	all := slices.Repeat([]step{{path: "1234"}}, 10)
	var sizes []int
	for rest := all; len(rest) > 0; {
		var first []step
		first, rest = batch(rest, 1, 20)
		sizes = append(sizes, len(first))
	}
	if !slices.Equal(sizes, []int{4, 4, 2}) {
		t.Error(sizes)
	}
}

func FuzzManifestPaths(f *testing.F) {
	for _, seed := range [][2]string{{"d", "d/f"}, {"..", "../f"}, {"d", "d/../../f"}, {"", "/f"}, {"d", "d//f"}, {"d", "link/f"}} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, dir, file string) {
		dirs := map[string]*node{"": {children: map[string]*node{}}}
		addEntry(dirs, &skerryv1.ManifestEntry{Path: []byte("link"), Type: "symlink"})
		addEntry(dirs, &skerryv1.ManifestEntry{Path: []byte(dir), Type: "dir"})
		err := addEntry(dirs, &skerryv1.ManifestEntry{Path: []byte(file), Type: "file"})
		if err == nil && (!filepath.IsLocal(file) || filepath.Clean(file) != file || strings.HasPrefix(file, "link/")) {
			t.Errorf("accepted %q", file)
		}
	})
}

func TestAnUploadWarnsIfTheRunnerDropsTheTimesOfABuild(t *testing.T) {
	for name, want := range map[string]bool{"Makefile": true, "notes": false} {
		dir := t.TempDir()
		writeFiles(t, dir, "new", name)
		local, err := OpenLocal(dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		report, err := Sync{API: serve(t, runner{dropsTimes: true})}.Push(t.Context(), local, "")
		local.Close()
		if err != nil || slices.Contains(report.Warnings, timesNotKept) != want {
			t.Errorf("%s: report %+v, error %v", name, report, err)
		}
	}
}
