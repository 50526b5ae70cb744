package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Results of a call.
const (
	resultOK      = "ok"
	resultRefused = "refused"
	resultFailed  = "failed"
	resultStarted = "started"
)

// link identifies a record in its chain. The zero link precedes the first record.
type link struct {
	seq  uint64
	hash string
}

// String returns SEQ:HASH.
func (l link) String() string { return fmt.Sprintf("%d:%s", l.seq, l.hash) }

func parseLink(text string) (link, bool) {
	number, hash, _ := strings.Cut(text, ":")
	seq, err := strconv.ParseUint(number, 10, 64)
	if err != nil || len(hash) != hashLength {
		return link{}, false
	}
	return link{seq, hash}, true
}

const (
	hashField  = `,"hash":"`
	hashLength = 2 * sha256.Size
	// hashSuffix is the length of what replaces the closing brace of a hashed record.
	hashSuffix = len(hashField) + hashLength + len(`"}`)
)

// seal chains r to the record before it, and returns its line.
func seal(r *skerryv1.AuditRecord, after link) ([]byte, link, error) {
	r.Seq, r.Previous = after.seq+1, after.hash
	raw, err := protojson.Marshal(r)
	if err != nil {
		return nil, after, err
	}
	var body bytes.Buffer
	if err := json.Compact(&body, raw); err != nil {
		return nil, after, err
	}
	sum := sha256.Sum256(body.Bytes())
	own := link{r.Seq, hex.EncodeToString(sum[:])}
	body.Truncate(body.Len() - 1)
	body.WriteString(hashField + own.hash + "\"}\n")
	return body.Bytes(), own, nil
}

// unseal returns the link of a line without its newline. ok is false unless the line
// matches its hash.
func unseal(line []byte) (_ link, ok bool) {
	end := len(line) - hashSuffix
	if end < 0 {
		return link{}, false
	}
	sum := sha256.Sum256(append(line[:end:end], '}'))
	own := link{seqOf(line), hex.EncodeToString(sum[:])}
	return own, string(line[end:]) == hashField+own.hash+`"}`
}

func seqOf(line []byte) uint64 {
	seq, _ := strconv.ParseUint(string(field(line, `"seq":"`)), 10, 64)
	return seq
}

// field returns the first string value after key, without decoding the line. A value
// cannot imitate a key, because its quotes are escaped.
func field(line []byte, key string) []byte {
	_, rest, _ := bytes.Cut(line, []byte(key))
	value, _, _ := bytes.Cut(rest, []byte(`"`))
	return value
}

// segmentName returns the name of the file that starts with a record.
func segmentName(first uint64) string { return fmt.Sprintf("%020d.jsonl", first) }

// segment is one file of a log.
type segment struct {
	path  string
	first uint64
}

// segments lists a log's files, oldest first.
func segments(dir string) (all []segment, _ error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		first, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), ".jsonl"), 10, 64)
		if err == nil && e.Name() == segmentName(first) {
			all = append(all, segment{filepath.Join(dir, e.Name()), first})
		}
	}
	return all, err
}

func (s segment) lines() ([][]byte, error) {
	data, err := os.ReadFile(s.path)
	if len(data) == 0 {
		return nil, err
	}
	return bytes.Split(bytes.TrimSuffix(data, []byte("\n")), []byte("\n")), err
}
