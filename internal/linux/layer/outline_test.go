package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/suitetest"
)

// outlineOf sends an archive as the store does, with a number for each plain file.
func outlineOf(data []byte, memory int64) (*Outline, error) {
	var budget atomic.Int64
	budget.Store(memory)
	return ReadOutline(0, &budget, func(to Stream) error {
		from, sent := bytes.NewReader(data), 0
		in := tar.NewReader(from)
		for h, err := in.Next(); err == nil; h, err = in.Next() {
			if start := len(data) - from.Len(); PlainContent(h) && h.Size <= int64(from.Len()) {
				to.Write(data[sent:start])
				to.Pooled(1, h.Size)
				sent = start + int(h.Size)
			}
		}
		_, err := io.Copy(to, bytes.NewReader(data[sent:]))
		return err
	})
}

func TestOutlinesDeclineWhatDependsOnTheHost(t *testing.T) {
	t.Parallel()
	dir := func(name string, size int64) tar.Header {
		return tar.Header{Typeflag: tar.TypeDir, Name: name, Size: size}
	}
	xattr := func(name, value string) []tar.Header {
		return []tar.Header{{Name: "f", PAXRecords: map[string]string{paxAttrPrefix + name: value}}}
	}
	var deep []tar.Header
	for i := range 80 {
		deep = append(deep, dir(fmt.Sprint(i, strings.Repeat("/d", 2000)), 0))
	}
	links := []tar.Header{{Name: "f"}}
	for i := range 32000 {
		links = append(links, tar.Header{Typeflag: tar.TypeLink, Name: fmt.Sprint(i), Linkname: "f"})
	}
	for name, headers := range map[string][]tar.Header{
		"long name":          {dir(strings.Repeat("n", 256), 0)},
		"long path":          {dir(strings.Repeat("d/", 2047)+"d", 0)},
		"many long paths":    deep,
		"many links":         links,
		"size that wraps":    slices.Repeat([]tar.Header{dir("d", math.MaxInt64)}, 2),
		"late time":          {{Name: "f", ModTime: time.Unix(1<<31, 0)}},
		"path through link":  {{Typeflag: tar.TypeSymlink, Name: "l", Linkname: "."}, {Name: "l/f"}},
		"link to nothing":    {{Typeflag: tar.TypeLink, Name: "l", Linkname: "f"}},
		"32-bit loader":      {{Name: "lib/ld-linux.so.2"}},
		"large attribute":    xattr("user.a", strings.Repeat("v", 4000)),
		"nameless attribute": xattr("user.", "v"),
		"bad capability":     xattr(capabilityAttr, strings.Repeat("v", 20)),
	} {
		var data bytes.Buffer
		out := tar.NewWriter(&data)
		for _, h := range headers {
			must(t, out.WriteHeader(&h))
		}
		if _, err := outlineOf(data.Bytes(), 1<<30); !errors.Is(err, ErrNeedsUnpacking) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzReadOutline(f *testing.F) {
	f.Add(archive(f, typed(tar.TypeDir, "d", ""), regular("d/file", "x"), typed(tar.TypeLink, "link", "d/file"),
		typed(tar.TypeSymlink, "up", ".."), regular("e/.wh.x", ""), regular("d/"+opaqueMarker, ""), regular("d/"+strings.Repeat("n", 200), "")).Bytes())
	self, err := os.Executable()
	must(f, err)
	h, err := Probe(f.Context(), Options{Shim: self, Dir: f.TempDir(), FirstID: testFirstID})
	suitetest.Require(f, "a user namespace", err)
	f.Fuzz(func(t *testing.T, data []byte) {
		data = withChecksums(data)
		o, err := outlineOf(data, 1<<20)
		if errors.Is(err, ErrNeedsUnpacking) {
			return
		}
		must(t, err)
		_, err = ondemand.ParseIndex(ondemand.Encode(MergeOutlines([]*Outline{o, o}), nil))
		must(t, err)
		r := Root{Host: h, Dir: filepath.Join(t.TempDir(), "layer")}
		defer r.Remove(t.Context())
		if size, err := h.Unpack(t.Context(), r.Dir, bytes.NewReader(data), o.Size); err != nil || size != o.Size {
			t.Errorf("the outline has %v, but Unpack returns %v, %v", o.Size, size, err)
		}
	})
}

// withChecksums makes the headers that a fuzzer has changed valid again.
func withChecksums(data []byte) []byte {
	data = slices.Clone(data)
	for block := range slices.Chunk(data, 512) {
		if len(block) == 512 && string(block[257:262]) == "ustar" {
			copy(block[148:], "        ")
			sum := 0
			for _, b := range block {
				sum += int(b)
			}
			copy(block[148:], fmt.Sprintf("%06o\x00", sum))
		}
	}
	return data
}
