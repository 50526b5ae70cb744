package workspace

import (
	"archive/tar"
	"errors"
	"os"
	"testing"
)

func TestRestoreKeepsUnchangedFiles(t *testing.T) {
	for _, path := range []string{"", "d"} {
		w := newBed(t).workspace(t)
		shell(t, w, scene)
		first, want := commit(t, w, "execution:1"), listing(t, w)
		before, err := os.Stat(w.Tree() + "/d/sub/b")
		if err != nil {
			t.Fatal(err)
		}
		shell(t, w, `rm d/hard; chmod 700 d/sub`)
		commit(t, w, "execution:2")
		shell(t, w, `echo uncommitted | tee d/a >d/new; mkfifo d/sub/pipe`)
		got, err := w.Restore(t.Context(), first.Snapshot.Digest, path)
		if err != nil || got.Snapshot.Digest != first.Snapshot.Digest || listing(t, w) != want {
			t.Fatalf("path %q: %v\n%s\nwant\n%s", path, err, listing(t, w), want)
		}
		if after, err := os.Stat(w.Tree() + "/d/sub/b"); err != nil || !os.SameFile(before, after) {
			t.Errorf("path %q: an unchanged file was rewritten: %v", path, err)
		}
	}
}

func TestRestoreClearsBitsThatSnapshotsOmit(t *testing.T) {
	w := newBed(t).workspace(t)
	shell(t, w, scene)
	first, want := commit(t, w, "execution:1"), listing(t, w)
	shell(t, w, `chmod +t d/sub`)
	if _, err := w.Restore(t.Context(), first.Snapshot.Digest, ""); err != nil || listing(t, w) != want {
		t.Fatalf("%v\n%s\nwant\n%s", err, listing(t, w), want)
	}
}

func TestImportKeepsAFileWhereItNeedsADirectory(t *testing.T) {
	w := newBed(t).workspace(t)
	shell(t, w, `echo precious >committed`)
	commit(t, w, "execution:1")
	shell(t, w, `echo precious >uncommitted`)
	want := listing(t, w)
	for _, name := range []string{"committed", "uncommitted"} {
		for _, h := range []tar.Header{{Name: name + "/x"}, {Name: name + "/a/b/x"}, {Name: name + "/", Typeflag: tar.TypeDir}} {
			im, err := w.Import(t.Context(), archiveOf(t, h))
			if err != nil {
				t.Fatal(err)
			}
			got, err := im.Install(t.Context(), true)
			im.Close()
			if kept := listing(t, w) == want; err != nil || got.SkippedCount != 1 || !kept {
				t.Errorf("%s: %v, %v, file kept: %t", h.Name, got, err, kept)
			}
		}
	}
}

func TestReturningWorkspaceKeepsUnchangedFiles(t *testing.T) {
	ctx, w := t.Context(), newBed(t).workspace(t)
	shell(t, w, scene)
	commit(t, w, "execution:1")
	from, want, epoch := w.last, listing(t, w), w.Epoch()+2
	shell(t, w, `echo branch | tee top >d/new`)
	commit(t, w, "execution:2")
	before, statErr := os.Stat(w.Tree() + "/d/sub/b")
	_, err := w.Fence(ctx, epoch)
	if err := errors.Join(statErr, err, w.manager.SetAside(ctx, w, epoch)); err != nil {
		t.Fatal(err)
	}
	if w, err = w.manager.Get(ctx, w.ID, w.Agent, epoch); err != nil {
		t.Fatal(err)
	}
	if err := w.Adopt(ctx, from); err != nil || w.Head().Tree != from.Tree || listing(t, w) != want {
		t.Fatalf("%v\n%s\nwant\n%s", err, listing(t, w), want)
	}
	if after, err := os.Stat(w.Tree() + "/d/sub/b"); err != nil || !os.SameFile(before, after) {
		t.Errorf("an unchanged file was rewritten: %v", err)
	}
}
