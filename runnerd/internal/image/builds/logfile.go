package builds

import (
	"errors"
	"os"
	"path/filepath"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const logSuffix = ".log"

// logFile is a sequence of BuildLine messages, each after its length.
type logFile struct {
	path string
	// end is the offset after the last complete line, and used what the lines count towards the limit.
	end  int64
	used int
}

// read ignores what a crash or a full disk has left of a last line.
func (l *logFile) read() (lines []*skerryv1.BuildLine, end int64, _ error) {
	data, err := os.ReadFile(l.path)
	for {
		line := &skerryv1.BuildLine{}
		body, n := protowire.ConsumeBytes(data[end:])
		if len(body) == 0 || proto.Unmarshal(body, line) != nil {
			return lines, end, ignoreMissing(err)
		}
		lines = append(lines, line)
		end += int64(n)
	}
}

// resume prepares an existing log for append, and returns its number of lines.
func (l *logFile) resume() (uint32, error) {
	lines, end, err := l.read()
	l.end = end
	for _, line := range lines {
		l.used += buildrecord.Size(line)
	}
	return uint32(len(lines)), err
}

func (l *logFile) between(from, to uint32) ([]*skerryv1.BuildLine, error) {
	lines, _, err := l.read()
	if err != nil {
		return nil, err
	}
	if len(lines) < int(to) {
		return nil, problem.New(connect.CodeDataLoss, problem.StoreFailed, "read the logs of its steps' executions", "the build's log is damaged")
	}
	return lines[from:to], nil
}

// append is durable, so a position never gets another line.
func (l *logFile) append(lines []*skerryv1.BuildLine) error {
	var data []byte
	used := l.used
	for _, line := range lines {
		used += buildrecord.Size(line)
		if used > buildrecord.MaxLog {
			return problem.Limit("lines", "256 KiB in a build's log", "omit further lines")
		}
		at := timestamppb.Now()
		if line.GetTime().IsValid() {
			at = timestamppb.New(line.GetTime().AsTime())
		}
		// The copy has no unknown fields, which the limit does not count.
		body, err := proto.Marshal(&skerryv1.BuildLine{Time: at, Kind: line.GetKind(), Text: line.GetText()})
		if err != nil {
			return err
		}
		data = protowire.AppendBytes(data, body)
	}
	if err := l.write(data); err != nil {
		return err
	}
	l.end += int64(len(data))
	l.used = used
	return nil
}

func (l *logFile) write(data []byte) (err error) {
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(l.end); err != nil {
		return err
	}
	if _, err := f.WriteAt(data, l.end); err != nil {
		return err
	}
	if err := f.Sync(); err != nil || l.end > 0 {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(l.path))
}
