package workspace

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"skerry.internal/cas"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func shellIn(t testing.TB, w *Workspace, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
	cmd.Dir = w.Tree()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// bothViews commits the files that a script creates.
func bothViews(t testing.TB, script string) (w *Workspace, committed, live *View) {
	t.Helper()
	w = newBed(t).workspace(t)
	shellIn(t, w, script)
	commit(t, w, "execution:1")
	committed, err := w.View(t.Context(), "")
	if err == nil {
		live, err = w.LiveView()
	}
	if err != nil {
		t.Fatal(err)
	}
	return w, committed, live
}

// readEveryWay returns the results of all read calls for a path, without digests.
func readEveryWay(t *testing.T, v *View, p string) string {
	t.Helper()
	ctx, out := t.Context(), &bytes.Buffer{}
	note := func(err error, files []*skerryv1.FileInfo, values ...any) {
		if err != nil && reason(err) == "" {
			t.Fatalf("%q: untyped error %v", p, err)
		}
		for _, f := range files {
			if f != nil {
				f.Digest = ""
			}
		}
		fmt.Fprintln(out, reason(err), files, values)
	}
	text, err := v.ReadText(ctx, p, 1, 3)
	note(err, []*skerryv1.FileInfo{text.GetFile()}, text.GetText(), text.GetNextOffset(), text.GetMediaType())
	for list := (List{Path: p, Recursive: true, Limit: 3}); ; {
		files, more, err := v.List(ctx, list)
		if note(err, files); !more {
			break
		}
		if list.After = string(files[2].RawPath); list.After == "" {
			list.After = files[2].Path
		}
	}
	pattern, _ := ParsePattern("777$|text", true, true)
	for next := (&GrepPlace{}); next != nil; {
		page, err := v.Grep(ctx, Grep{Path: p, Pattern: pattern, Limit: 40, After: *next})
		if note(err, nil); err != nil {
			break
		}
		next = page.Next
		note(nil, nil, page.Matches, page.Searched, page.Binary)
	}
	glob, _ := ParseGlob("glob", "*")
	files, total, err := v.GlobFiles(ctx, p, glob, 10)
	note(err, files, total)
	entry, resolved, err := v.Lookup(ctx, p, false)
	if note(err, nil, resolved, entry.Type); err == nil && entry.Type == cas.TypeDir {
		summary, err := v.Export(entry, resolved).Summary(ctx)
		note(err, nil, summary)
		note(v.Export(entry, resolved).Write(ctx, out), nil)
	}
	return out.String()
}

//skerry:test norace
func TestLiveReadsMatchCommittedReads(t *testing.T) {
	w, committed, live := bothViews(t, `mkdir -p d/e d.x empty .ssh .config/gcloud .envs
		for f in f d/f d/e/f d.x/f $'d/\xff' .env .ssh/f .config/gcloud/f .envs/f ../f; do echo "text $f" > "$f"; done
		seq 60000 > d.x/large; printf 'text\0' > binary; printf 'text\r\ntext' > crlf; : > zero; mkfifo fifo; ln f hard; chmod 4750 f
		ln -s d/e down; ln -s ../.. d/e/top; ln -s down/../f back; ln -s .. out; ln -s "$PWD/f" abs; ln -s loop loop
		ln -s .ssh keys; ln -s .env vars; ln -s none dangling; ln -s f/ slash`)
	for _, name := range strings.Fields(`. f d d/e d.x/large empty .ssh .env .config .config/gcloud .envs binary crlf zero fifo hard
		down down/top down/top/out back out abs loop keys vars dangling slash none ..`) {
		for _, p := range []string{name, name + "/f"} {
			if want, got := readEveryWay(t, committed, p), readEveryWay(t, live, p); got != want {
				t.Errorf("%s:\nlive      %.2000q\ncommitted %.2000q", p, got, want)
			}
		}
	}
	shellIn(t, w, "echo uncommitted > f")
	if !strings.Contains(readEveryWay(t, live, "f"), "uncommitted") || strings.Contains(readEveryWay(t, committed, "f"), "uncommitted") {
		t.Error("only the live view must see an uncommitted write")
	}
}

const swapper = `
import os
while True:
    for name, others in ("d", ["dir", "out", "keys", "fifo"]), ("f", ["file", "abs", "vars", "fifo"]):
        for other in others:
            os.rename(other, name)
            os.rename(name, other)
`

const swapTargets = `mkdir dir .ssh ../outside; echo text public | tee file > dir/f; mkfifo fifo
	echo text SECRET | tee .env .ssh/{f,SECRET} ../outside/{f,SECRET}
	ln -s ../outside out; ln -s .ssh keys; ln -s "$PWD/../outside/f" abs; ln -s .env vars`

//skerry:test slow norace
func TestI7LiveReadsUnderASwappingProcess(t *testing.T) {
	w, _, live := bothViews(t, swapTargets)
	cmd := exec.CommandContext(t.Context(), "python3", "-c", swapper)
	cmd.Dir = w.Tree()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	// An unconfined read must leak, which shows that the swaps are happening.
	for round, leaks := 0, 0; round < suitetest.Size(300, 20000) || leaks < 10; round++ {
		if b, _ := os.ReadFile(cmd.Dir + "/d/f"); bytes.Contains(b, []byte("SECRET")) {
			leaks++
		}
		for _, p := range []string{"", "d", "d/f", "f"} {
			if got := readEveryWay(t, live, p); strings.Contains(got, "SECRET") {
				t.Fatalf("%q leaked: %q", p, got)
			}
		}
	}
}

// A path that passed the checks may be anything by the time it is opened.
func TestI7LivePathReplacedAfterItsCheck(t *testing.T) {
	_, _, live := bothViews(t, swapTargets)
	for _, p := range []string{"out", "keys", "out/f", "keys/f", "abs", "vars", "fifo", "fifo/f"} {
		if _, _, err := live.source().open(t.Context(), located{path: p}); reason(err) != problem.NotFound {
			t.Errorf("open %s: %v", p, err)
		}
		if entries, err := live.source().readDir(t.Context(), located{path: p}); err != nil || len(entries) > 0 {
			t.Errorf("list %s: %v, %v", p, entries, err)
		}
	}
}

func TestLiveFileChangesSizeWhileOpen(t *testing.T) {
	w, _, live := bothViews(t, "true")
	for _, c := range []struct {
		from, to int
		reason   string
	}{{10, 20, ""}, {10, 0, ""}, {1 << 20, 2 << 20, ""}, {1 << 20, 5, problem.WorkspaceBusy}} {
		shellIn(t, w, fmt.Sprint("truncate f -s ", c.from))
		f, info, err := live.OpenContent(t.Context(), "f")
		if err != nil {
			t.Fatal(err)
		}
		shellIn(t, w, fmt.Sprint("truncate f -s ", c.to))
		data, err := io.ReadAll(f)
		if reason(err) != c.reason || int(info.Size) != c.from || (c.reason == "" && len(data) != c.from) {
			t.Errorf("%+v: read %d of %d bytes, %v", c, len(data), info.Size, err)
		}
		_ = f.Close()
	}
}

func TestLiveLogEndingInsideACharacterIsText(t *testing.T) {
	_, _, live := bothViews(t, `printf 'text one\n\xe4\xb8' > log`)
	if got := readEveryWay(t, live, "log"); strings.Count(got, "text one") != 2 {
		t.Errorf("read and grep must both return the line: %s", got)
	}
}

func TestLiveArchiveOfChangingFiles(t *testing.T) {
	ws, _, live := bothViews(t, "echo old | tee a grown removed shrunk")
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(live.Export(cas.Entry{Type: cas.TypeDir}, ".").Write(t.Context(), w)) }()
	got := ""
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if h.Name == "a" {
			shellIn(t, ws, "echo new >> grown; rm removed; : > shrunk")
		}
		got += fmt.Sprintf("%s:%d ", h.Name, h.Size)
	}
	if got != ".:0 a:4 grown:8 shrunk:0 " {
		t.Error(got)
	}
}

func TestI10LiveDepthLimit(t *testing.T) {
	_, _, live := bothViews(t, "mkdir -p "+strings.Repeat("d/", 257))
	if _, _, err := live.List(t.Context(), List{Recursive: true, Limit: 500}); reason(err) != problem.LimitExceeded {
		t.Error(err)
	}
}

func TestListGlobMatchesDotFilesAtTheRoot(t *testing.T) {
	_, committed, _ := bothViews(t, "touch .gitignore gitignore")
	glob, _ := ParseGlob("glob", ".git*")
	if files, _, err := committed.List(t.Context(), List{Glob: glob, Limit: 5}); err != nil || len(files) != 1 {
		t.Error(files, err)
	}
}
