// Package uploadnote carries a sync's instructions about single paths in an uploaded archive.
// Each note is a global PAX header, which runners that do not know it ignore.
package uploadnote

import (
	"archive/tar"
	"strconv"
	"strings"
	"time"
)

const (
	pathKey     = "SKERRY.path"
	expectKey   = "SKERRY.expect"
	timeKey     = "SKERRY.time"
	modifiedKey = "SKERRY.modified"
	seenKey     = "SKERRY.seen"
)

// Conflict is the reason for which a runner skips an entry that it does not find as expected.
const Conflict = "was changed in the workspace during the upload"

// Note is about one workspace-relative path.
type Note struct {
	Path string
	// Expect is the digest of the file, or the target of the symlink, that the upload may replace or
	// delete. If one note has it, the archive replaces and deletes no other file or symlink.
	Expect string
	// Touch, if set, gives an existing file or directory a new time, as if the archive had it with this time.
	Touch time.Time
	// Modified, if set, is the time that the file or directory has after an upload that keeps times, unless that is in the future.
	Modified time.Time
	// Seen, if set, is the time that the sender has found. Modified does not apply if the file has another time by now.
	Seen time.Time
}

// Header encodes the note.
func (n Note) Header() *tar.Header {
	records := map[string]string{pathKey: n.Path, expectKey: n.Expect}
	if !n.Touch.IsZero() {
		records[timeKey] = strconv.FormatInt(n.Touch.Unix(), 10)
	}
	if !n.Modified.IsZero() {
		records[modifiedKey] = formatTime(n.Modified)
	}
	if !n.Seen.IsZero() {
		records[seenKey] = formatTime(n.Seen)
	}
	return &tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: records}
}

// Parse decodes a global header. The path is empty if that is no note.
func Parse(h *tar.Header) Note {
	n := Note{Path: h.PAXRecords[pathKey], Expect: h.PAXRecords[expectKey]}
	if seconds, err := strconv.ParseInt(h.PAXRecords[timeKey], 10, 64); err == nil {
		n.Touch = time.Unix(seconds, 0)
	}
	if nanoseconds, err := strconv.ParseInt(h.PAXRecords[modifiedKey], 10, 64); err == nil {
		n.Modified = time.Unix(0, nanoseconds)
	}
	if nanoseconds, err := strconv.ParseInt(h.PAXRecords[seenKey], 10, 64); err == nil {
		n.Seen = time.Unix(0, nanoseconds)
	}
	return n
}

// Nanoseconds is t.UnixNano, but gives the nearest value for a time before 1678 or after 2262.
func Nanoseconds(t time.Time) int64 { return t.Sub(time.Unix(0, 0)).Nanoseconds() }

func formatTime(t time.Time) string { return strconv.FormatInt(Nanoseconds(t), 10) }

// timePrefix marks an owner's name that has a time instead. A PAX record would cost 1 KiB for each entry.
const timePrefix = "SKERRY.time="

// SetTime gives an entry its exact time at the sender. Older runners read only ModTime.
func SetTime(h *tar.Header, modified time.Time) {
	h.Uname = timePrefix + formatTime(modified)
}

// TimeOf returns the time from SetTime, or else ModTime.
func TimeOf(h *tar.Header) time.Time {
	text, marked := strings.CutPrefix(h.Uname, timePrefix)
	if nanoseconds, err := strconv.ParseInt(text, 10, 64); marked && err == nil {
		return time.Unix(0, nanoseconds)
	}
	return h.ModTime
}
