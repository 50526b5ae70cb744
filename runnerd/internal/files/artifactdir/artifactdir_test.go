package artifactdir

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/cas"
)

// The digest is that of released versions, so it must never change.
func TestArchiveIsAStoredFormat(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	store, err := cas.Open(ctx, t.TempDir(), cas.Config{Logger: slog.New(slog.DiscardHandler)})
	must(err)
	defer func() { _ = store.Close() }()
	file := func(name, text string, mode uint32) cas.Entry {
		e, err := store.PutFile(ctx, strings.NewReader(text))
		must(err)
		e.Name, e.Mode, e.MTime = name, mode, time.Now()
		return e
	}
	directory := func(name string, entries ...cas.Entry) cas.Entry {
		tree, err := store.PutDirectory(ctx, &cas.Directory{Entries: entries})
		must(err)
		return cas.Entry{Name: name, Type: cas.TypeDir, Mode: 0o700, MTime: time.Now(), Digest: tree}
	}
	dir, leftOut, err := Normalize(ctx, store, "out", directory("out", file(".env", "secret", 0o600), file("big", strings.Repeat("0123456789", 60_000), 0o600), directory("empty"),
		cas.Entry{Name: "link", Type: cas.TypeSymlink, Target: "big"}, directory(strings.Repeat("long", 40), file("r\xffun", "echo", 0o700))))
	must(err)
	digest, size, err := Sum(ctx, store, dir)
	must(err)
	if digest != "sha256:8562a45c77ac2162a64ff9579ae7acb7e4313400986d0d184d2be228b4159026" || !slices.Equal(leftOut, []string{"out/.env"}) {
		t.Errorf("%s without %q", digest, leftOut)
	}
	var whole bytes.Buffer
	must(Write(ctx, store, dir, &whole))
	for _, offset := range []uint64{0, 513, 300_000, size} {
		var sent []byte
		must(Send(ctx, store, dir, offset, func(piece []byte) error { sent = append(sent, piece...); return nil }))
		if !bytes.Equal(sent, whole.Bytes()[offset:]) {
			t.Errorf("from %d: %d of %d bytes", offset, len(sent), size)
		}
	}
}
