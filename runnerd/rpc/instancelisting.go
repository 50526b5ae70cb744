package rpc

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"syscall"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/linux/instancefs"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits of what an instance describes. No honest line is shorter or longer.
const minLine, maxLine = 24, 256 << 10

// readLines decodes one value at a time, because the instance may send anything.
func readLines[T any](r io.Reader, use func(*T)) error {
	lines := bufio.NewScanner(io.LimitReader(r, instancefs.MaxOutput+2*maxLine))
	for lines.Buffer(nil, maxLine); lines.Scan(); {
		if len(lines.Bytes()) < minLine {
			continue
		}
		value := new(T)
		if err := json.Unmarshal(lines.Bytes(), value); err != nil {
			return err
		}
		use(value)
	}
	return lines.Err()
}

func readListing(r io.Reader, limit int, out *skerryv1.ListInstanceFilesResponse) error {
	err := readLines(r, func(f *instancefs.File) {
		switch {
		case out.File == nil:
			out.File = instanceFile(f)
		case f.More || len(out.Entries) == limit:
			out.Truncated = true
		default:
			out.Entries = append(out.Entries, instanceFile(f))
		}
	})
	if out.File == nil {
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return err
}

func readEvents(r io.Reader, out *skerryv1.WatchInstanceFilesResponse) error {
	return readLines(r, func(e *instancefs.Event) {
		out.Events = append(out.Events, &skerryv1.InstanceFileEvent{Name: e.Name, Type: e.Type, File: instanceFile(e.File)})
	})
}

var fileTypes = map[uint32]string{syscall.S_IFREG: "file", syscall.S_IFDIR: "directory", syscall.S_IFLNK: "symlink"}

func instanceFile(f *instancefs.File) *skerryv1.InstanceFile {
	if f == nil {
		return nil
	}
	if f.Resolved != nil {
		f.Resolved.Resolved = nil
	}
	return &skerryv1.InstanceFile{Name: f.Name, Type: cmp.Or(fileTypes[f.Mode&syscall.S_IFMT], "other"), Size: uint64(max(f.Size, 0)), Mode: f.Mode & 0o7777,
		Uid: f.UID, Gid: f.GID, Owner: f.Owner, Group: f.Group, Modified: timestamppb.New(f.Modified), Target: f.Target, Attributes: f.Attributes, Resolved: instanceFile(f.Resolved)}
}
