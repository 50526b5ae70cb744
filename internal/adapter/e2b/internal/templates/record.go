package templates

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Statuses of a build.
const (
	waiting  = "waiting"
	building = "building"
	ready    = "ready"
	failed   = "error"
)

const (
	recordLabel = "skerry.e2b.build"
	// lease is how long a build's record and instance stay valid without a renewal by its listener.
	lease = 30 * time.Second
)

// record is the state of a build. It is the label of an image without files, so that every listener can read it.
type record struct {
	settings
	Tags   []string `json:"tags"`
	Status string   `json:"status"`
	// Request is a digest of the steps, which identifies a repeated start.
	Request string    `json:"request,omitempty"`
	Updated time.Time `json:"updated"`
	Reason  *reason   `json:"reason,omitempty"`
	Log     []entry   `json:"log,omitempty"`
}

type reason struct {
	Message string `json:"message"`
	// Step is "base", a number from 1, or "finalize".
	Step string `json:"step,omitempty"`
}

type entry struct {
	Timestamp time.Time `json:"timestamp"`
	Level     string    `json:"level"`
	Message   string    `json:"message"`
}

func recordOf(image *skerryv1.Image) record {
	r := label[record](image, recordLabel)
	if r.Status == building && time.Since(r.Updated) > lease {
		r.Status, r.Reason = failed, &reason{Message: "the listener that ran the build stopped or lost the cluster; build the template again, and its finished steps come from the cache"}
	}
	return r
}

// readRecord also returns the id of the record's image.
func (s store) readRecord(ctx context.Context, n name, build string) (record, string, error) {
	if isBuildID(build) {
		if image, err := s.find(ctx, n.record(build), true); err != nil || image != nil {
			return recordOf(image), image.GetId(), err
		}
	}
	return record{}, "", protocol.Errorf(http.StatusNotFound, "build '%.100s' of template '%s' not found; build the template again", build, n)
}

// writeRecord replaces the record in the image old, which may be empty, and returns the new image.
func (s store) writeRecord(ctx context.Context, n name, r record, old string) (*skerryv1.Image, error) {
	stage, err := (&imagebuild.Builder{API: s.api}).From(ctx, imagebuild.Scratch)
	if err != nil {
		return nil, err
	}
	r.Updated = time.Now().UTC()
	setLabel(stage.Config, recordLabel, r)
	image, err := stage.Cache(ctx, n.record(r.Build))
	if err == nil && old != "" {
		_ = s.remove(ctx, old) // it has no name, so otherwise it is evicted
	}
	return image, err
}

// An image's labels may have 256 KiB, of which a log takes at most headBytes + tailBytes and a line.
const (
	headBytes = 128 << 10
	tailBytes = 32 << 10
	maxLine   = 1000
)

// buildLog collects the start and the end of a build's output. Clients read by position, so
// the end is added only when the build has finished.
type buildLog struct {
	mu                 sync.Mutex
	head, tail         []entry
	headSize, tailSize int
	omitted            int
	partial            []byte
}

// Write implements io.Writer.
func (l *buildLog) Write(data []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range bytes.Lines(data) {
		l.partial = append(l.partial, line[:min(len(line), maxLine-len(l.partial))]...)
		if bytes.HasSuffix(line, []byte("\n")) {
			l.endLine()
		}
	}
	return len(data), nil
}

func (l *buildLog) endLine() {
	if len(l.partial) > 0 {
		l.add("info", strings.TrimRight(string(l.partial), "\r\n"))
		l.partial = l.partial[:0]
	}
}

// say adds a line of the build's own.
func (l *buildLog) say(level, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLine()
	l.add(level, text[:min(len(text), maxLine)])
}

func (l *buildLog) add(level, text string) {
	e := entry{time.Now().UTC().Truncate(time.Millisecond), level, text}
	if l.headSize < headBytes {
		l.head, l.headSize = append(l.head, e), l.headSize+encodedSize(e)
		return
	}
	l.tail, l.tailSize = append(l.tail, e), l.tailSize+encodedSize(e)
	for l.tailSize > tailBytes {
		l.tail, l.tailSize, l.omitted = l.tail[1:], l.tailSize-encodedSize(l.tail[0]), l.omitted+1
	}
}

func (l *buildLog) entries(finished bool) []entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.Clone(l.head)
	if !finished {
		return all
	}
	if l.omitted > 0 {
		all = append(all, entry{l.tail[0].Timestamp, "warn", fmt.Sprintf("%d lines are omitted; skerry exec list shows the steps, which have their own logs", l.omitted)})
	}
	return append(all, l.tail...)
}

func encodedSize(e entry) int {
	text, _ := json.Marshal(e) // it has strings and a time
	return len(text) + 1
}

func (l *buildLog) lastLine() string {
	all := l.entries(true)
	return all[len(all)-1].Message // each step logs its title
}
