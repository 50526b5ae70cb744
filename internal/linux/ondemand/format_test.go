package ondemand

import (
	"bytes"
	"encoding/hex"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

var sampleContent = Content{Digest: [32]byte{1, 31: 2}, Size: 1 << 33}

func sampleTree() *Node {
	file := &Node{Attributes: Attributes{Mode: unix.S_IFREG | 0o4755, UID: 3, GID: 4, Links: 2, Seconds: -5, Nanoseconds: 6,
		File: 1, Layer: 7, Xattrs: map[string]string{"user.a": "1", "user.b": ""}}}
	link := &Node{Attributes: Attributes{Mode: unix.S_IFLNK | 0o777, Links: 1, Target: "../file"}}
	dir := &Node{Attributes{Mode: unix.S_IFDIR | 0o700, Links: 2, Merged: true, Inherited: true}, map[string]*Node{"hard": file, "soft": link}}
	return &Node{Attributes{Mode: unix.S_IFDIR | 0o755, Links: 3, Merged: true, Implied: true}, map[string]*Node{"dir": dir, "file": file}}
}

func decode(x *Index, id ID) *Node {
	n := &Node{Attributes: x.Attributes(id)}
	if !n.Is(unix.S_IFDIR) {
		return n
	}
	n.Children = map[string]*Node{}
	for i := 0; ; i++ {
		name, child := x.Child(id, i)
		if child == 0 {
			return n
		}
		n.Children[name] = decode(x, x.Lookup(id, name))
	}
}

// An index and its servers outlive an upgrade. Another format needs another version, and this file stays.
func TestIndexVersion1(t *testing.T) {
	text, err := os.ReadFile("testdata/index-v1.hex")
	must(t, err)
	golden, err := hex.DecodeString(strings.ReplaceAll(string(text), "\n", ""))
	must(t, err)
	if got := Encode(sampleTree(), []Content{sampleContent}); !bytes.Equal(got, golden) {
		t.Fatalf("the index is now %x", got)
	}
	x, err := ParseIndex(golden)
	must(t, err)
	if !reflect.DeepEqual(decode(x, RootID), sampleTree()) || x.Files.At(1) != sampleContent || x.Path(x.Last()) != "dir/soft" {
		t.Error("the index has another tree")
	}
	for i := range golden {
		damaged := slices.Clone(golden)
		damaged[i]++
		for _, data := range [][]byte{damaged, golden[:i]} {
			if _, err := ParseIndex(data); err == nil {
				t.Errorf("damage at byte %d is accepted", i)
			}
		}
	}
}

func FuzzParseIndex(f *testing.F) {
	valid := Encode(sampleTree(), []Content{sampleContent})
	f.Add(valid[:len(valid)-wordSize])
	f.Fuzz(func(t *testing.T, data []byte) {
		x, err := ParseIndex(appendWords(slices.Clone(data), crc32.ChecksumIEEE(data)))
		if err != nil {
			return
		}
		for id := RootID; id <= x.Last(); id++ {
			x.Files.At(x.Attributes(id).File)
			x.Path(id)
			for i := range x.field(id, wordCount) + 1 {
				if name, child := x.Child(id, i); max(child, x.Lookup(id, name)) > x.Last() {
					t.Fatalf("entry %d of node %d is outside the index", i, id)
				}
			}
		}
	})
}

var sampleRequest = Request{Image: "image", Agent: "ann", Range: Range{Content: sampleContent, File: 3, Offset: 4, Length: 5}}

func TestRequestVersion1(t *testing.T) {
	want := "010005000300" + hex.EncodeToString(sampleContent.Digest[:]) + "0000000002000000" +
		"03000000" + "0400000000000000" + "0500000000000000" + "696d616765616e6e"
	data := sampleRequest.Encode()
	if got, err := ReadRequest(bytes.NewReader(data)); err != nil || got != sampleRequest || hex.EncodeToString(data) != want {
		t.Errorf("%x is read as %v, %v", data, got, err)
	}
}

func FuzzReadRequest(f *testing.F) {
	f.Add(sampleRequest.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := ReadRequest(bytes.NewReader(data))
		if err != nil {
			return
		}
		end := r.Offset + r.Length
		if r.Offset < 0 || end <= r.Offset || end > r.Size || r.Length > MaxRead || !bytes.HasPrefix(data, r.Encode()) {
			t.Errorf("accepted %+v", r)
		}
	})
}
