package memory

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	_ "modernc.org/sqlite"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxHits  = 30
	hitChars = 400
	// ranked limits the matches that are scored; those of the files indexed last come first.
	ranked = 2000
	// gap separates characters of scripts without spaces, so that a phrase finds any word.
	gap = "\x1f"
)

// A line's rowid is its file's id and its number, 32 bits each.
const schema = `
CREATE TABLE IF NOT EXISTS files (id INTEGER PRIMARY KEY, path TEXT UNIQUE, digest TEXT);
CREATE VIRTUAL TABLE IF NOT EXISTS lines USING fts5(text, tokenize = 'porter unicode61 remove_diacritics 2');`

type hit struct {
	Path    string  `json:"path"`
	Line    uint64  `json:"lineNumber"`
	Content string  `json:"content"`
	Rank    float64 `json:"rank"`
}

// index is a cache: deleting its file only causes a rebuild.
type index struct{ *sql.DB }

func openIndex(ctx context.Context, path string) (index, error) {
	db, err := sql.Open("sqlite", path)
	if err == nil {
		db.SetMaxOpenConns(1)
		_, err = db.ExecContext(ctx, schema)
	}
	return index{db}, err
}

func unspaced(r rune) bool {
	return r >= 0xe00 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul, unicode.Thai)
}

func spaced(text string) string {
	var out strings.Builder
	for _, r := range text {
		if unspaced(r) {
			out.WriteString(gap + string(r) + gap)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// update makes the index match files, reading only those whose digest changed.
func (x index) update(ctx context.Context, files []*skerryv1.FileInfo, read func(context.Context, *skerryv1.FileInfo) (string, error)) error {
	var stored []byte
	known := map[string]string{}
	if err := x.QueryRowContext(ctx, "SELECT json_group_object(path, digest) FROM files").Scan(&stored); err != nil {
		return err
	}
	err := json.Unmarshal(stored, &known)
	for _, f := range files {
		if text := ""; err == nil && known[f.Path] != f.Digest {
			if text, err = read(ctx, f); err == nil {
				err = x.replace(ctx, f.Path, f.Digest, text)
			}
		}
		delete(known, f.Path)
	}
	for path := range known {
		err = cmp.Or(err, x.replace(ctx, path, "", ""))
	}
	return err
}

// replace indexes a file. An empty digest removes it.
func (x index) replace(ctx context.Context, path, digest, text string) error {
	tx, err := x.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	const first = "(SELECT id << 32 FROM files WHERE path = ?1)"
	_, err = tx.ExecContext(ctx, "DELETE FROM lines WHERE rowid BETWEEN "+first+" AND "+first+" + 0xffffffff; DELETE FROM files WHERE path = ?1", path)
	if err == nil && digest != "" {
		lines, _ := json.Marshal(strings.Split(spaced(text), "\n"))
		_, err = tx.ExecContext(ctx, "INSERT INTO files (path, digest) VALUES (?1, ?2);"+
			"INSERT INTO lines (rowid, text) SELECT "+first+" + key + 1, value FROM json_each(?3) WHERE value != ''", path, digest, string(lines))
	}
	if err != nil {
		return err
	}
	return tx.Commit()
}

// parts splits a word that has characters of scripts without spaces, and may therefore be a
// whole sentence, into overlapping pairs of those characters and the text between them.
func parts(word string) []string {
	var out []string
	pieces := strings.FieldsFunc(spaced(word), func(r rune) bool { return string(r) == gap })
	for i, piece := range pieces {
		if !strings.ContainsFunc(piece, unspaced) {
			out = append(out, piece)
		} else if i > 0 && strings.ContainsFunc(pieces[i-1], unspaced) {
			out = append(out, pieces[i-1]+piece)
		}
	}
	return out
}

// search returns the lines with all words, or else those with any word or part of one.
func (x index) search(ctx context.Context, query string) ([]hit, error) {
	words := strings.Fields(strings.ReplaceAll(query, "\x00", " "))
	if len(words) == 0 {
		return nil, nil
	}
	hits, err := x.match(ctx, words, " ")
	terms := slices.Clone(words)
	for _, word := range words {
		for _, part := range parts(word) {
			if !slices.Contains(terms, part) {
				terms = append(terms, part)
			}
		}
	}
	if err == nil && len(hits) == 0 && len(terms) > 1 {
		return x.match(ctx, terms, " OR ")
	}
	return hits, err
}

func (x index) match(ctx context.Context, terms []string, operator string) ([]hit, error) {
	var phrases []string
	for _, term := range terms {
		phrases = append(phrases, `"`+strings.ReplaceAll(spaced(term), `"`, `""`)+`"`)
	}
	rows, err := x.QueryContext(ctx, `SELECT path, n & 0xffffffff, (SELECT text FROM lines WHERE rowid = n), score FROM (
		SELECT * FROM (SELECT rowid AS n, rank AS score FROM lines WHERE lines MATCH ? ORDER BY rowid DESC LIMIT ?) ORDER BY score LIMIT ?
	) JOIN files ON id = n >> 32 ORDER BY score, n`, strings.Join(phrases, operator), ranked, maxHits)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()
	hits := []hit{}
	for rows.Next() {
		var h hit
		if err := rows.Scan(&h.Path, &h.Line, &h.Content, &h.Rank); err != nil {
			return nil, err
		}
		line := strings.ReplaceAll(h.Content, gap, "")
		lower := strings.ToLower(line)
		first := slices.IndexFunc(terms, func(term string) bool { return strings.Contains(lower, strings.ToLower(term)) })
		h.Content, _ = excerpt(line, terms[max(first, 0)], hitChars)
		hits = append(hits, h)
	}
	return hits, rows.Err()
}
