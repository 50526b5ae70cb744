package imagefiles

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

const (
	xattrRecord = "SCHILY.xattr."
	// netRaw is cap_net_raw=ep.
	netRaw = "\x01\x00\x00\x02\x00\x20\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
)

type member struct {
	tar.Header
	content []byte
}

// stack has the archives of an image, the top one first.
type stack [][]member

func writeArchive(to io.Writer, members []member, content func([]byte) error) error {
	for _, m := range members {
		m.Format, m.Size = tar.FormatPAX, int64(len(m.content))
		if err := tar.NewWriter(to).WriteHeader(&m.Header); err != nil {
			return err
		}
		if m.Size > 0 {
			if err := content(m.content); err != nil {
				return err
			}
			to.Write(make([]byte, -m.Size&511))
		}
	}
	return nil
}

func archive(t *testing.T, members []member) *bytes.Buffer {
	var out bytes.Buffer
	must(t, writeArchive(&out, members, func(content []byte) error {
		_, err := out.Write(content)
		return err
	}))
	return &out
}

func listArchive(t *testing.T, from io.Reader) listing {
	l := listing{}
	for in := tar.NewReader(from); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return l
		}
		must(t, err)
		content, err := io.ReadAll(in)
		must(t, err)
		delete(h.PAXRecords, "mtime")
		p := map[string]string{"header": fmt.Sprint(h.Typeflag, h.Mode, h.Uid, h.Gid, h.Linkname, h.PAXRecords),
			"content": fmt.Sprint(crc32.ChecksumIEEE(content)), "time": timeText(h.ModTime)}
		if h.Typeflag == tar.TypeDir {
			p["readdir"] = "listed"
		}
		l[h.Name] = p
	}
}

// loan is what a borrower has of a stack.
type loan struct {
	index    []byte
	contents [][]byte
	sizes    []layer.Size
}

func (s stack) borrow() (loan, error) { return s.borrowOn(nil) }

// borrowOn puts the stack on top of an index, which may be nil.
func (s stack) borrowOn(base *ondemand.Index) (l loan, _ error) {
	var budget atomic.Int64
	budget.Store(1 << 30)
	var outlines []*layer.Outline
	var files []ondemand.Content
	for i, members := range s {
		o, err := layer.ReadOutline(i, &budget, func(to layer.Stream) error {
			return writeArchive(to, members, func(content []byte) error {
				l.contents = append(l.contents, content)
				files = append(files, ondemand.Content{Size: int64(len(content))})
				return to.Pooled(uint64(len(files)), int64(len(content)))
			})
		})
		if err != nil {
			return l, err
		}
		outlines, l.sizes = append(outlines, o), append(l.sizes, o.Size)
	}
	if base != nil {
		o, err := layer.OutlineOfIndex(base, uint32(len(s)), uint32(len(files)), &budget)
		if err != nil {
			return l, err
		}
		outlines = append(outlines, o)
		for n := range base.Files.Count() {
			files = append(files, base.Files.At(n+1))
		}
	}
	l.index = ondemand.Encode(layer.MergeOutlines(outlines), files)
	return l, nil
}

func (l loan) respond(r ondemand.Request) []byte {
	return append([]byte{ondemand.Served}, l.contents[r.File-1][r.Offset:][:r.Length]...)
}

var noise = sync.OnceValue(func() []byte {
	data := make([]byte, 310_000)
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
})

// generator uses few names, so that layers often meet.
type generator struct {
	*rand.Rand
	// careless is the chance that it keeps an entry which conflicts with its own layer.
	careless float64
}

func newGenerator(seed int, careless float64) generator {
	return generator{rand.New(rand.NewPCG(uint64(seed), 0)), careless}
}

func pick[T any](g generator, from ...T) T { return from[g.IntN(len(from))] }

func (g generator) path() (name string) {
	for range pick(g, 0, 1, 1, 2, 2, 2, 3) {
		name += pick(g, "a/", "a/", "a/", "b/", "b/", "c/", "c/", ".skerry/")
	}
	if g.IntN(8) == 0 {
		return name + pick(g, "a b\n", "\xff\xfe", "é", "...", "-", `\:,`, "A", ".wh", ".wh..wh.plnk/1", strings.Repeat("n", 251))
	}
	return name + pick(g, "a", "b", "c", "d", "e", "f", "g")
}

func (g generator) header(name string) tar.Header {
	ids := []int{0, 0, 0, 1, 1000, 65534, 65535, 65536, 65537, 99999, 100000, math.MaxUint32, 1 << 32, -1}
	h := tar.Header{Name: pick(g, "", "", "./", "/", "x/../") + name, Mode: pick(g, 0o755, 0, g.Int64N(0o10000), g.Int64N(0o200000)),
		Uid: pick(g, ids...), Gid: pick(g, ids...), PAXRecords: map[string]string{},
		ModTime: time.Unix(pick(g, 0, -1, g.Int64N(1e9), -g.Int64N(2e9), math.MaxInt32-1), pick(g, 0, g.Int64N(1e9)))}
	for range pick(g, 0, 0, 1, 3) {
		name := pick(g, "user.a", "user.b", "user.é", "security.capability", "security.capability", "security.other", "trusted.a",
			"trusted.overlay.opaque", "trusted.overlay.redirect", "user.overlay.opaque", "user.overlay.whiteout",
			"user.fuseoverlayfs.opaque", "user.containers.override_stat", "system.posix_acl_access")
		h.PAXRecords[xattrRecord+name] = pick(g, "y", "", "/a", netRaw, netRaw+"\x07\x00\x00\x00")
	}
	return h
}

// member returns an entry for a name. files are the possible targets of a hard link.
func (g generator) member(name string, files []string) member {
	m := member{Header: g.header(name)}
	switch n := g.IntN(20); {
	case n < 5:
		m.Typeflag = tar.TypeDir
	case n < 8 && len(files) > 0:
		m.Typeflag, m.Linkname = tar.TypeLink, pick(g, files...)
	case n < 10:
		m.Typeflag, m.Linkname = tar.TypeSymlink, pick(g, "a", "b", "c/", "a/b", "/a", "../b", ".", g.path(), strings.Repeat("t", 1023))
	case n < 11:
		m.Typeflag = tar.TypeFifo
	case n < 12:
		m.Typeflag, m.Devminor = pick[byte](g, tar.TypeChar, tar.TypeChar, tar.TypeBlock), pick[int64](g, 0, 0, 3)
	case n < 14:
		m.Typeflag, m.Name = tar.TypeReg, path.Join(path.Dir(name), ".wh."+pick(g, path.Base(name), path.Base(name), ".wh..opq"))
	default:
		m.Typeflag, m.content = tar.TypeReg, noise()[g.IntN(10_000):][:pick(g, 0, 1, 100, 512, 4096, 4097, g.IntN(9000), g.IntN(300_000))]
	}
	return m
}

func (g generator) layer(entries int) (members []member) {
	isDir := map[string]bool{}
	var files []string
	for range entries {
		name := g.path()
		m := g.member(name, files)
		hides := strings.Contains(m.Name, ".wh.")
		conflicts := isDir[name] && m.Typeflag != tar.TypeDir && !hides || m.Linkname == name || m.Typeflag == tar.TypeLink && isDir[m.Linkname]
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			is, known := isDir[dir]
			conflicts = conflicts || known && !is
		}
		if conflicts && g.Float64() >= g.careless {
			continue
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			isDir[dir] = true
		}
		isDir[name] = isDir[name] || m.Typeflag == tar.TypeDir
		if !isDir[name] && !hides {
			files = append(files, name)
		}
		members = append(members, m)
	}
	return members
}

func (g generator) stack() (s stack) {
	for range pick(g, 1, 2, 3, 3, 4, 4) {
		s = append(s, g.layer(pick(g, 10, 60, 120)))
	}
	return s
}

// fixtures returns programs, and a directory that needs several requests.
func fixtures(t *testing.T) []member {
	program := func(name string, h tar.Header) member {
		file, err := exec.LookPath(name)
		must(t, err)
		content, err := os.ReadFile(file)
		must(t, err)
		h.Name = "bin/" + name
		return member{h, content}
	}
	members := []member{program("id", tar.Header{Mode: 0o6755, Uid: 7, Gid: 8}),
		program("grep", tar.Header{Mode: 0o711, PAXRecords: map[string]string{xattrRecord + "security.capability": netRaw}})}
	for i := range 150 {
		members = append(members, member{Header: tar.Header{Typeflag: tar.TypeFifo, Name: fmt.Sprintf("large/%0*d", 100+i, i)}})
	}
	return members
}
