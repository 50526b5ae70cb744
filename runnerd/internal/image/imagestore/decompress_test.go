package imagestore

import (
	"bytes"
	"fmt"
	"os/exec"
	"runtime"
	"testing"

	"github.com/opencontainers/go-digest"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

func compressWith(t *testing.T, data []byte, program string, args ...string) []byte {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdin = bytes.NewReader(data)
	out, err := cmd.Output()
	must(t, err)
	return out
}

// dockerArchive has the form of docker save, with one layer that is stored as given.
func dockerArchive(t *testing.T, plain, stored []byte) []byte {
	config := fmt.Sprintf(`{"os": "linux", "architecture": %q, "rootfs": {"diff_ids": [%q]}}`, runtime.GOARCH, digest.FromBytes(plain))
	return imagetest.Tar(t, imagetest.Text("manifest.json", 0o644, `[{"Config": "c", "Layers": ["l"]}]`),
		imagetest.Text("c", 0o644, config), imagetest.Text("l", 0o644, string(stored)))
}

func TestArchivesAndLayersLoadInEachCompression(t *testing.T) {
	t.Parallel()
	for _, tool := range [][]string{{"xz", "-1"}, {"xz", "-1", "--block-size=1024"}, {"busybox", "bzip2"}} {
		f := newFixture(t)
		compress := func(data []byte) []byte { return compressWith(t, data, tool[0], tool[1:]...) }
		inner, outer := small(t, "inner").Layers[0], small(t, "outer").Layers[0]
		whole := compress(dockerArchive(t, outer, outer))
		for name, archive := range map[string][]byte{"outer": whole, "inner": dockerArchive(t, inner, compress(inner))} {
			_, err := f.Upload(t.Context(), "ann", name, bytes.NewReader(archive))
			must(t, err)
			if got := f.read("ann", name, "file"); got != name {
				t.Errorf("%v: the %s image has %q", tool, name, got)
			}
		}
		_, err := f.Upload(t.Context(), "ann", "cut", bytes.NewReader(whole[:len(whole)/2]))
		f.wantProblem(err, problem.InvalidArgument, "its end is missing")
	}
}

func TestAnXZFileThatCannotBeReadNamesARemedy(t *testing.T) {
	t.Parallel()
	f, archive := newFixture(t), small(t, "x").Archive(t, "")
	for _, args := range [][]string{{"--x86", "--lzma2=preset=0"}, {"--lzma2=preset=0,dict=96MiB"}} {
		_, err := f.Upload(t.Context(), "ann", "odd", bytes.NewReader(compressWith(t, archive, "xz", args...)))
		f.wantProblem(err, problem.InvalidArgument, "xz -d")
	}
}

func TestALayerWhoseFirstNameLooksLikeBzip2IsPlain(t *testing.T) {
	t.Parallel()
	f, layer := newFixture(t), imagetest.Tar(t, imagetest.Text("BZh9", 0o644, "x"))
	_, err := f.Upload(t.Context(), "ann", "plain", bytes.NewReader(dockerArchive(t, layer, layer)))
	must(t, err)
	if got := f.read("ann", "plain", "BZh9"); got != "x" {
		t.Errorf("got %q", got)
	}
}
