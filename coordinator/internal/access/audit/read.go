package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// read returns the newest matching records below a seq, or from the end if that is 0.
// It skips damaged lines, which verify reports.
func (l *chainLog) read(ctx context.Context, filter *skerryv1.ListAuditRecordsRequest, before uint64) (out []*skerryv1.AuditRecord, _ error) {
	if _, err := l.flush(ctx); err != nil {
		return nil, err
	}
	all, err := segments(l.writer.dir)
	if err != nil {
		return nil, err
	}
	for _, s := range slices.Backward(all) {
		if before > 0 && s.first >= before {
			continue
		}
		lines, err := s.lines()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, line := range slices.Backward(lines) {
			if r := match(line, filter, before); r != nil {
				if out = append(out, r); len(out) >= int(filter.GetLimit()) {
					return out, nil
				}
			}
		}
		if ctx.Err() != nil || len(lines) > 0 && olderThanFilter(lines[len(lines)-1], filter) {
			break
		}
	}
	return out, ctx.Err()
}

func timeOf(line []byte) (time.Time, error) {
	return time.Parse(time.RFC3339Nano, string(field(line, `"time":"`)))
}

func olderThanFilter(line []byte, f *skerryv1.ListAuditRecordsRequest) bool {
	if f.GetSince() == nil {
		return false
	}
	at, err := timeOf(line)
	return err == nil && at.Before(f.GetSince().AsTime())
}

// match decodes a line that passes the filter. Decoding is slow, so it comes last.
func match(line []byte, f *skerryv1.ListAuditRecordsRequest, before uint64) *skerryv1.AuditRecord {
	for _, c := range [][2]string{{`"agent":"`, f.GetAgent()}, {`"action":"`, f.GetAction()}, {`"result":"`, f.GetResult()}} {
		if c[1] != "" && !bytes.EqualFold(field(line, c[0]), []byte(c[1])) {
			return nil
		}
	}
	if before > 0 && seqOf(line) >= before || olderThanFilter(line, f) {
		return nil
	}
	if f.GetUntil() != nil {
		if at, err := timeOf(line); err != nil || !at.Before(f.GetUntil().AsTime()) {
			return nil
		}
	}
	r := &skerryv1.AuditRecord{}
	if (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(line, r) != nil || r.Seq == 0 || f.GetAgent() != "" && r.Agent != f.GetAgent() {
		return nil // without a caller, the agent found above was one of the details
	}
	return r
}

const maxProblems = 20

// verification is the state of a pass over one log.
type verification struct {
	status  *skerryv1.AuditLogStatus
	anchors []link
	// first is the oldest record found, and keptFrom the oldest that retention left.
	first, keptFrom uint64
	last            link
}

func (v *verification) problem(format string, args ...any) {
	if len(v.status.Problems) < maxProblems {
		v.status.Problems = append(v.status.Problems, fmt.Sprintf(format, args...))
	}
}

// verify checks the log up to the record that was written last.
func (l *chainLog) verify(ctx context.Context, anchors []string) (*skerryv1.AuditLogStatus, error) {
	l.files.RLock()
	defer l.files.RUnlock()
	head, err := l.flush(ctx)
	if err != nil {
		return nil, err
	}
	v := &verification{status: &skerryv1.AuditLogStatus{Coordinator: l.writer.Coordinator, Log: l.writer.name}, keptFrom: 1}
	for _, text := range anchors {
		if source, anchor, ok := parseAnchor(text); ok && source == l.source {
			v.anchors = append(v.anchors, anchor)
		}
	}
	all, err := segments(l.writer.dir)
	if err != nil {
		v.problem("the directory cannot be read")
	}
	for _, s := range all {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		v.checkFile(s, head)
	}
	v.checkEnds(head)
	if head.seq > 0 {
		v.status.Anchor = l.source + ":" + head.String()
	}
	return v.status, nil
}

func parseAnchor(text string) (source string, anchor link, ok bool) {
	source, rest, _ := strings.Cut(text, ":")
	anchor, ok = parseLink(rest)
	return source, anchor, ok
}

func (v *verification) checkFile(s segment, head link) {
	lines, err := s.lines()
	if err != nil {
		v.problem("%s cannot be read", filepath.Base(s.path))
	}
	for i, line := range lines {
		if v.last == head {
			return // later lines are being written now
		}
		own, ok := unseal(line)
		if !ok {
			v.problem("%s, line %d: the record does not match its hash", filepath.Base(s.path), i+1)
			continue
		}
		v.checkRecord(line, own)
	}
}

func (v *verification) checkRecord(line []byte, own link) {
	switch {
	case v.first == 0:
		v.first = own.seq
	case own.seq > v.last.seq+1:
		v.problem("records %d to %d are missing", v.last.seq+1, own.seq-1)
	case own.seq <= v.last.seq || string(field(line, `"previous":"`)) != v.last.hash:
		v.problem("record %d does not continue record %d", own.seq, v.last.seq)
	}
	for _, anchor := range v.anchors {
		if anchor.seq == own.seq && anchor != own {
			v.problem("record %d differs from its anchor", own.seq)
		}
	}
	if string(field(line, `"action":"`)) == actionPrune {
		v.keptFrom, _ = strconv.ParseUint(string(field(line, `"`+keptFrom+`":"`)), 10, 64)
	}
	v.last = own
	v.status.Records++
}

func (v *verification) checkEnds(head link) {
	if v.first > v.keptFrom {
		v.problem("records %d to %d are missing at the start", v.keptFrom, v.first-1)
	}
	if v.last.seq < head.seq {
		v.problem("records %d to %d are missing at the end", v.last.seq+1, head.seq)
	} else if v.last != head {
		v.problem("the last record is not the one that the coordinator wrote")
	}
	for _, anchor := range v.anchors {
		if anchor.seq > v.last.seq {
			v.problem("the log ends before its anchor, record %d", anchor.seq)
		}
	}
}
