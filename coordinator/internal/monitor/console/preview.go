package console

import (
	"encoding/csv"
	"path"
	"strings"
)

const (
	maxTableRows    = 100
	maxTableColumns = 30
)

// imageTypes are the files that are shown in an img element, where no script can run.
var imageTypes = map[string]string{
	".png": "image/png", ".jpg": "image/jpeg", ".jpeg": "image/jpeg", ".gif": "image/gif", ".webp": "image/webp", ".svg": "image/svg+xml",
}

// textPage is the part of ReadFile's and ReadArtifact's responses that a preview needs.
type textPage interface {
	GetText() string
	GetBinary() bool
	GetOffset() uint64
	GetNextOffset() uint64
	GetOmittedBytes() uint64
}

// preview shows a file or an artifact as an image, a table or text.
type preview struct {
	Name, Raw string
	Page      textPage
	Image     bool
	Table     [][]string
	// Cut is set if Table lacks rows or columns.
	Cut bool
}

func previewOf(v *visit, name, raw string, page textPage) preview {
	p := preview{Name: name, Raw: raw, Page: page}
	switch ext := strings.ToLower(path.Ext(name)); {
	case v.Query("line") != "": // the visitor asked for text
	case imageTypes[ext] != "":
		p.Image = true
	case ext == ".csv" || ext == ".tsv":
		p.Table, p.Cut = table(page.GetText())
		p.Cut = p.Cut || page.GetNextOffset() != 0
	}
	return p
}

// table splits text at the delimiter that gives the most rows of one width. Ties go
// to tabs and semicolons, because such files often have decimal commas.
func table(text string) (rows [][]string, cut bool) {
	delimiters := "\t;,|"
	if first, rest, _ := strings.Cut(text, "\n"); len(first) == len("sep=;") && strings.HasPrefix(first, "sep=") { // Excel's hint
		delimiters, text = first[len("sep="):], rest
	}
	best := -1
	for _, delimiter := range delimiters {
		candidate := split(text, delimiter)
		if score := regularRows(candidate); score > best {
			rows, best = candidate, score
		}
	}
	cut = len(rows) > maxTableRows
	rows = rows[:min(len(rows), maxTableRows)]
	for i, row := range rows {
		cut = cut || len(row) > maxTableColumns
		rows[i] = row[:min(len(row), maxTableColumns)]
	}
	return rows, cut
}

func split(text string, delimiter rune) (rows [][]string) {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.LazyQuotes, r.TrimLeadingSpace = delimiter, -1, true, delimiter != '\t'
	for len(rows) <= maxTableRows {
		row, err := r.Read()
		if err != nil {
			break
		}
		if strings.TrimSpace(strings.Join(row, "")) != "" {
			rows = append(rows, row)
		}
	}
	return rows
}

// regularRows counts the rows that have the commonest width above one.
func regularRows(rows [][]string) (most int) {
	byWidth := map[int]int{}
	for _, row := range rows {
		if len(row) > 1 {
			byWidth[len(row)]++
			most = max(most, byWidth[len(row)])
		}
	}
	return most
}
