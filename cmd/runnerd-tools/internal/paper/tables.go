package paper

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"html"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Tables are found by the alignment of their text, because most in papers have
// no vertical rules. Distances are multiples of the text's height.
const (
	cellGap      = 1.0 // a wider gap between words starts a new cell
	rowGap       = 2.0 // a taller gap between rows ends a table
	proseWidth   = 16  // a wider cell may be a line of prose
	minTableRows = 3
)

// box is a word or a cell, in points from the top left corner of the page.
type box struct {
	left, top, right, bottom float64
	text                     string
}

func (b box) height() float64 { return b.bottom - b.top }

// overlap is the shared width, or minus the horizontal distance.
func (b box) overlap(o box) float64 { return min(b.right, o.right) - max(b.left, o.left) }

func (x *extraction) readLayouts(ctx context.Context) error {
	out, err := x.poppler(ctx, "pdftotext", "-enc", "UTF-8", "-bbox", x.pdf, "-")
	if err != nil {
		return err
	}
	pages := strings.Split(string(out), "</page>")
	if len(out) > maxOutput {
		x.warn("only the first %d pages were searched for tables, exponents and indices", len(pages)-1)
	}
	for _, page := range pages {
		if err := ctx.Err(); err != nil {
			return err
		}
		x.layouts = append(x.layouts, newLayout(parseWords(page)))
	}
	return nil
}

func (x *extraction) writeTables(context.Context) error {
	for i, page := range x.layouts {
		for _, rows := range findTables(cellsByLine(page.joined())) {
			if len(x.Tables) == maxTables {
				x.warn("only the first %d tables were extracted", maxTables)
				return nil
			}
			if err := x.writeTable(i+1, rows); err != nil {
				return err
			}
		}
	}
	return nil
}

func (x *extraction) writeTable(page int, rows [][]string) error {
	var data bytes.Buffer
	if err := csv.NewWriter(&data).WriteAll(rows); err != nil {
		return err
	}
	path := fmt.Sprintf("tables/table-%04d-p%d.csv", len(x.Tables)+1, page)
	x.Tables = append(x.Tables, table{Page: page, Rows: len(rows), Columns: len(rows[0]), CSVPath: path})
	x.warn("tables are inferred from text alignment; check them against the page")
	return writeFile(x.dir, path, data.Bytes())
}

// An XML parser would reject the control characters that pdftotext passes through.
var wordPattern = regexp.MustCompile(`<word xMin="([-\d.]+)" yMin="([-\d.]+)" xMax="([-\d.]+)" yMax="([-\d.]+)">([^<]*)<`)

func parseWords(page string) (words []box) {
	for _, m := range wordPattern.FindAllStringSubmatch(page, -1) {
		at := func(i int) float64 {
			v, _ := strconv.ParseFloat(m[i], 64)
			return v
		}
		words = append(words, box{at(1), at(2), at(3), at(4), html.UnescapeString(m[5])})
	}
	return words
}

// cellsByLine groups words into lines, and joins the close ones into cells.
func cellsByLine(words []box) (lines [][]box) {
	slices.SortStableFunc(words, func(a, b box) int { return cmp.Compare(a.top, b.top) })
	for len(words) > 0 {
		n := 1
		for n < len(words) && words[n].top-words[0].top < words[0].height()/2 {
			n++
		}
		slices.SortStableFunc(words[:n], func(a, b box) int { return cmp.Compare(a.left, b.left) })
		cells := []box{words[0]}
		for _, w := range words[1:n] {
			if last := &cells[len(cells)-1]; w.left-last.right < cellGap*w.height() {
				last.right, last.text = w.right, last.text+" "+w.text
			} else {
				cells = append(cells, w)
			}
		}
		lines, words = append(lines, cells), words[n:]
	}
	return lines
}

// findTables returns each run of lines whose short cells are aligned.
func findTables(lines [][]box) (tables [][][]string) {
	var run [][]box
	var first, last int
	flush := func() {
		if len(run) >= minTableRows {
			columns := slices.MaxFunc(run, func(a, b []box) int { return len(a) - len(b) })
			tables = append(tables, grid(columns, lines[first:last+1]))
		}
	}
	for i, line := range lines {
		row := slices.DeleteFunc(slices.Clone(line), func(c box) bool { return c.right-c.left > proseWidth*c.height() })
		if len(row) < 2 {
			continue
		}
		if len(run) == 0 || !continues(run[len(run)-1], row) {
			flush()
			run, first = nil, i
		}
		run, last = append(run, row), i
	}
	flush()
	return tables
}

func continues(above, row []box) bool {
	aligned := 0
	for _, cell := range row {
		if slices.ContainsFunc(above, func(a box) bool { return a.overlap(cell) > 0 }) {
			aligned++
		}
	}
	return aligned >= 2 && row[0].top-above[0].bottom < rowGap*row[0].height()
}

// grid puts each cell into the nearest column. It leaves out prose beside the table.
func grid(columns []box, lines [][]box) (rows [][]string) {
	extent := box{left: columns[0].left, right: columns[len(columns)-1].right}
	for _, line := range lines {
		row, used := make([]string, len(columns)), false
		for _, cell := range line {
			if extent.overlap(cell) < -cell.height() {
				continue
			}
			i := slices.Index(columns, slices.MaxFunc(columns, func(a, b box) int { return cmp.Compare(a.overlap(cell), b.overlap(cell)) }))
			row[i], used = strings.TrimSpace(row[i]+" "+cell.text), true
		}
		if used || len(rows) == 0 {
			rows = append(rows, row)
		}
	}
	return rows
}
