package ascend

import (
	"regexp"
	"strings"
)

// Names of columns that hold blanks themselves; all others are one word.
var wideNames = []string{"NPU ID", "NPU Util(%)", "Process id in container", "Process id", "Process name", "Process memory(MB)"}

var (
	slash   = regexp.MustCompile(`\s*/\s*`)
	spaces  = regexp.MustCompile(`\s+`)
	columns = regexp.MustCompile(`\s{2,}`)
)

// tableRow is a line of a table as cells, or not.
func tableRow(line string) (cells []string, ok bool) {
	line = strings.TrimSpace(line)
	if len(line) < 2 || line[0] != '|' || line[len(line)-1] != '|' {
		return nil, false
	}
	cells = strings.Split(line[1:len(line)-1], "|")
	for i := range cells {
		cells[i] = strings.TrimSpace(cells[i])
	}
	return cells, true
}

// isSeparator tells lines such as +====+ and +----+----+.
func isSeparator(line string) bool {
	line = strings.TrimSpace(line)
	return len(line) > 1 && strings.Trim(line, "+-=") == ""
}

// headerCell are the names of columns in one cell of a header.
func headerCell(cell string) []string {
	var names []string
	for cell = spaces.ReplaceAllString(cell, " "); cell != ""; cell = strings.TrimSpace(cell) {
		name, rest, _ := strings.Cut(cell, " ")
		for _, wide := range wideNames {
			if after, ok := strings.CutPrefix(cell, wide); ok && (after == "" || after[0] == ' ') {
				name, rest = wide, after
				break
			}
		}
		names, cell = append(names, name), rest
	}
	return names
}

func headerRow(cells []string) [][]string {
	names := make([][]string, len(cells))
	for i, c := range cells {
		names[i] = headerCell(c)
	}
	return names
}

// values puts the cells of a row under the names of its header. A cell that does
// not have as many values as its header has names is left out, unless the last
// name is one that may hold blanks: its column's values are then unknown, those
// of the other cells are not.
func values(header [][]string, cells []string) map[string]string {
	out := map[string]string{}
	if len(cells) != len(header) {
		return out
	}
	for i, names := range header {
		words := strings.Fields(slash.ReplaceAllString(cells[i], "/"))
		switch {
		case len(names) == 0:
		case len(words) == len(names), len(words) > len(names) && mayHoldBlanks(names[len(names)-1]):
			last := len(names) - 1
			for j, name := range names[:last] {
				out[name] = words[j]
			}
			out[names[last]] = strings.Join(words[last:], " ")
		case len(names) > 1:
			usages(out, names, words)
		}
	}
	return out
}

// usages reads those values of a cell that are of the form used/total, of which
// there must be as many as there are columns for them.
func usages(out map[string]string, names, words []string) {
	var columns, found []string
	for _, n := range names {
		if strings.Contains(n, "-Usage(") {
			columns = append(columns, n)
		}
	}
	for _, w := range words {
		if strings.Contains(w, "/") {
			found = append(found, w)
		}
	}
	if len(columns) != len(found) {
		return
	}
	for i, n := range columns {
		out[n] = found[i]
	}
}

func mayHoldBlanks(name string) bool { return name == "Name" || name == "Process name" }
