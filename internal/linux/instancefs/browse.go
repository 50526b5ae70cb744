package instancefs

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// Browse writes a greeting, and a frame with a kind and the absolute path. It then answers each
// query, which is a frame with a kind, an offset and a name relative to that path. The answer is one
// frame: the kind and the result, or kindFailed. A directory's entry is its kind, its name and a NUL.
const (
	kindDirectory = 'd'
	kindFile      = 'f'
	kindFailed    = '!'

	// PieceBytes is the most that one read returns.
	PieceBytes = 64 << 10
	// MaxPieces is how many files one call can read. Their queries fit into a socket's buffer.
	MaxPieces = 16
	// MaxListing limits the names of one directory.
	MaxListing = 16 << 20
	maxQuery   = 8 << 10
)

// Errors of a Browser.
var (
	// ErrNoBrowser means that the program wrote nothing, as an older one does.
	ErrNoBrowser = errors.New("the instance's program cannot browse files")
	// ErrLargeDirectory means that a directory's names exceed MaxListing.
	ErrLargeDirectory = errors.New("the directory has too many entries")
)

var errFrameSize = errors.New("a frame is empty or too large")

func readFrame(in io.Reader, limit uint32) ([]byte, error) {
	var size uint32
	if err := binary.Read(in, binary.LittleEndian, &size); err != nil {
		return nil, err
	}
	if size == 0 || size > limit {
		return nil, errFrameSize
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(in, frame)
	return frame, err
}

func (r Request) browse(from io.Reader, to io.Writer) error {
	if err := WriteFrame(to, []byte(Browse)); err != nil {
		return err
	}
	info, err := os.Stat(r.Path)
	if err != nil {
		return err
	}
	kind := byte(kindDirectory)
	if !info.IsDir() {
		f, err := openRegular(r.Path)
		if err != nil {
			return err
		}
		kind = kindFile
		_ = f.Close() // it was only read
	}
	in, out := bufio.NewReader(from), bufio.NewWriterSize(to, 2*PieceBytes)
	buffer := make([]byte, 1+PieceBytes)
	for answer := append([]byte{kind}, absolute(r.Path)...); ; {
		err := WriteFrame(out, answer)
		if err == nil && in.Buffered() == 0 {
			err = out.Flush()
		}
		if err != nil {
			return err
		}
		query, err := readFrame(in, maxQuery)
		if err != nil || len(query) < 9 {
			return nil //nolint:nilerr // the daemon has ended the search
		}
		answer = r.answer(query, buffer)
	}
}

func (r Request) answer(query, buffer []byte) []byte {
	name := r.Path
	if len(query) > 9 {
		name += "/" + string(query[9:])
	}
	if query[0] == kindDirectory {
		return listNames(name)
	}
	f, err := openRegular(name)
	if err != nil {
		return []byte{kindFailed}
	}
	defer f.Close()
	n, err := f.ReadAt(buffer[1:], int64(binary.LittleEndian.Uint64(query[1:])))
	if err != nil && !errors.Is(err, io.EOF) {
		return []byte{kindFailed}
	}
	buffer[0] = kindFile
	return buffer[:1+n]
}

// listNames leaves out all but directories and regular files.
func listNames(dir string) []byte {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return []byte{kindFailed}
	}
	answer := []byte{kindDirectory}
	for _, e := range entries {
		if e.IsDir() {
			answer = fmt.Appendf(answer, "%c%s\x00", kindDirectory, e.Name())
		} else if e.Type().IsRegular() {
			answer = fmt.Appendf(answer, "%c%s\x00", kindFile, e.Name())
		}
	}
	return answer
}

// Browser is the daemon's end of Browse. It treats what it receives as hostile.
type Browser struct {
	// Path is the absolute path of the request, and IsDir says whether it is a directory.
	Path  string
	IsDir bool

	in  *bufio.Reader
	out *bufio.Writer
}

// NewBrowser reads the operation's first response.
func NewBrowser(conn io.ReadWriter) (*Browser, error) {
	b := &Browser{in: bufio.NewReaderSize(conn, 2*PieceBytes), out: bufio.NewWriter(conn)}
	if _, err := readFrame(b.in, maxQuery); err != nil {
		return nil, errors.Join(ErrNoBrowser, err)
	}
	first, err := readFrame(b.in, maxQuery)
	if err != nil {
		return nil, err
	}
	b.Path, b.IsDir = string(first[1:]), first[0] == kindDirectory
	return b, nil
}

func (b *Browser) ask(kind byte, offset int64, names ...string) error {
	for _, name := range names {
		if err := WriteFrame(b.out, append(binary.LittleEndian.AppendUint64([]byte{kind}, uint64(offset)), name...)); err != nil {
			return err
		}
	}
	return b.out.Flush()
}

// Entry is a directory or a regular file.
type Entry struct {
	Name  string
	IsDir bool
}

// List returns a directory's entries in the order of their names, or none if it cannot be read.
func (b *Browser) List(dir string) (entries []Entry, err error) {
	if err := b.ask(kindDirectory, 0, dir); err != nil {
		return nil, err
	}
	answer, err := readFrame(b.in, MaxListing)
	if errors.Is(err, errFrameSize) {
		return nil, ErrLargeDirectory
	} else if err != nil {
		return nil, err
	}
	entries = make([]Entry, 0, min(bytes.Count(answer, []byte{0}), maxEntries))
	for entry := range strings.SplitSeq(string(answer[1:]), "\x00") {
		if len(entry) < 2 {
			continue
		}
		if len(entries) == maxEntries {
			return nil, ErrLargeDirectory
		}
		entries = append(entries, Entry{Name: entry[1:], IsDir: entry[0] == kindDirectory})
	}
	return entries, nil
}

// maxEntries limits the memory for a listing with short names.
const maxEntries = 1 << 20

// Read returns a piece of each of up to MaxPieces files. A short piece is the file's last. That of a
// file that cannot be read is nil.
func (b *Browser) Read(offset int64, names ...string) (pieces [][]byte, err error) {
	if err := b.ask(kindFile, offset, names...); err != nil {
		return nil, err
	}
	pieces = make([][]byte, len(names))
	for i := range pieces {
		answer, err := readFrame(b.in, 1+PieceBytes)
		if err != nil {
			return nil, err
		}
		if answer[0] == kindFile {
			pieces[i] = answer[1:]
		}
	}
	return pieces, nil
}
