package state

import (
	"regexp"
	"strconv"
	"strings"
)

// A name pattern consists of name characters, * and ?, and numeric ranges as in
// Slurm's host lists: node[01-16,20]. Commas separate alternatives.
const (
	numberRange = `\d{1,9}(?:-\d{1,9})?`
	patternItem = `(?:[a-z0-9._*?-]|\[` + numberRange + `(?:,` + numberRange + `)*\])`
)

var (
	patternSyntax       = regexp.MustCompile(`^` + patternItem + `+(?:,` + patternItem + `+)*$`)
	patternAlternatives = regexp.MustCompile(patternItem + `+`)
	patternItems        = regexp.MustCompile(patternItem)
)

// matchName reports whether name matches a pattern that has patternSyntax.
func matchName(pattern, name string) bool {
	for _, alternative := range patternAlternatives.FindAllString(pattern, -1) {
		// ends[i] is true if the items so far match name[:i].
		ends := make([]bool, len(name)+1)
		ends[0] = true
		for _, item := range patternItems.FindAllString(alternative, -1) {
			next := make([]bool, len(ends))
			for from, reached := range ends {
				for to := from; reached && to < len(next); to++ {
					next[to] = next[to] || matchItem(item, name[from:to])
				}
			}
			ends = next
		}
		if ends[len(name)] {
			return true
		}
	}
	return false
}

func matchItem(item, text string) bool {
	if item[0] != '[' {
		return item == "*" || item == text || item == "?" && len(text) == 1
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return false
	}
	for span := range strings.SplitSeq(item[1:len(item)-1], ",") {
		bounds := strings.Split(span, "-")
		low, _ := strconv.ParseUint(bounds[0], 10, 32) // patternSyntax allows only numbers
		high, _ := strconv.ParseUint(bounds[len(bounds)-1], 10, 32)
		// The lower bound sets the zero padding.
		if low <= n && n <= high && len(text) == max(len(bounds[0]), len(strconv.FormatUint(n, 10))) {
			return true
		}
	}
	return false
}
