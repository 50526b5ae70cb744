package paper

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// Poppler starts a new word where the size or the baseline changes, but prints the two without a
// space, so 10⁶ becomes 106. Scripts are found by the boxes of words that touch. Distances are
// multiples of the base's height.
const (
	touchGap    = 0.2
	raisedBy    = 0.2
	loweredBy   = 0.12
	fractionGap = 0.7
	// maxNeighbours limits the work on a page whose words are printed on top of each other.
	maxNeighbours = 200
)

const (
	superscript = "^{"
	subscript   = "_{"
)

// script is a word's relation to the word that it is raised or lowered against.
type script struct {
	// mark is "" for an ordinary word.
	mark string
	base int
}

// layout is the words of one page, in reading order.
type layout struct {
	words   []box
	byRight []int
	scripts []script
}

func newLayout(words []box) *layout {
	l := &layout{words: words, scripts: make([]script, len(words))}
	for i := range words {
		l.byRight = append(l.byRight, i)
	}
	slices.SortStableFunc(l.byRight, func(a, b int) int { return cmp.Compare(words[a].right, words[b].right) })
	for _, i := range l.byRight {
		l.scripts[i] = l.classify(i)
	}
	for i := 1; i < len(words); i++ { // scripts before their base, as in ¹⁴C
		if w, base := words[i-1], words[i]; l.scripts[i-1].mark == "" && l.scripts[i].mark == "" && touches(w, base) && w.height() < 0.85*base.height() {
			l.scripts[i-1] = script{markOf(w, base), i}
		}
	}
	return l
}

// before lists the words that end at most gap heights to the left of a word, and share part of its height.
func (l *layout) before(i int, gap float64) (found []int) {
	w := l.words[i]
	from, _ := slices.BinarySearchFunc(l.byRight, w.left-2*gap*w.height(), func(j int, x float64) int { return cmp.Compare(l.words[j].right, x) })
	for _, j := range l.byRight[from:min(from+maxNeighbours, len(l.byRight))] {
		o := l.words[j]
		if o.right > w.left+touchGap*w.height() {
			break
		}
		if j != i && w.left-o.right < gap*max(w.height(), o.height()) && sharedHeight(w, o) > 0.1*min(w.height(), o.height()) {
			found = append(found, j)
		}
	}
	return found
}

func sharedHeight(a, b box) float64 { return min(a.bottom, b.bottom) - max(a.top, b.top) }

func touches(left, right box) bool {
	h := max(left.height(), right.height())
	return math.Abs(right.left-left.right) < touchGap*h && sharedHeight(left, right) > 0.25*min(left.height(), right.height())
}

// classify needs the words to its left classified.
func (l *layout) classify(i int) script {
	w := l.words[i]
	for _, j := range l.before(i, 0.5) {
		left, s := l.words[j], l.scripts[j]
		if s.mark != "" && math.Abs(left.top-w.top) < 0.1*w.height() && markOf(w, l.typical(s.base)) == s.mark { // as in n + 1
			return s
		}
		if !touches(left, w) {
			continue
		}
		if s.mark == "" {
			s.base = j
		}
		if s.mark = markOf(w, l.typical(s.base)); s.mark != "" {
			return s
		}
	}
	return script{}
}

// typical returns the longest of the last words on a word's line. The box of a single
// mathematical symbol can be much taller than its line.
func (l *layout) typical(i int) box {
	base, best := l.words[i], l.words[i]
	for _, w := range l.words[max(0, i-6):i] {
		if math.Abs(w.top-base.top) < 0.1*w.height() && w.height() < best.height() && w.height() > 0.5*base.height() && len(w.text) >= len(best.text) {
			best = w
		}
	}
	return best
}

// markOf compares a word with its base. Small capitals differ at the top only.
func markOf(w, base box) string {
	h := base.height()
	top, bottom := (w.top-base.top)/h, (w.bottom-base.bottom)/h
	symbol := w.height() > 1.2*h && strings.ContainsAny(w.text, "−±∓") // some fonts of symbols reach far down
	switch {
	case w.height() > 1.5*h, strings.Trim(w.text, ".,;:") == "": // punctuation after a formula is often in another font
		return ""
	case bottom < -raisedBy && top < loweredBy, top < -loweredBy && symbol:
		return superscript
	case top > loweredBy && bottom > 0.02 && (w.height() < 0.95*h || symbol):
		return subscript
	}
	return ""
}

// hasStack reports whether two words stand above each other beside one in their middle, as the
// parts of a fraction do.
func (l *layout) hasStack() bool {
	above, below := map[int]box{}, map[int]box{}
	for i, w := range l.words {
		for _, j := range l.before(i, fractionGap) {
			o := l.words[j]
			if isStack(w, o) || isStack(o, w) {
				return true
			}
			switch shift := (w.top + w.bottom - o.top - o.bottom) / 2 / o.height(); {
			case shift < -0.15:
				above[j] = w
			case shift > 0.15:
				below[j] = w
			}
		}
	}
	for j, upper := range above {
		if lower, ok := below[j]; ok && upper.overlap(lower) > 0 {
			return true
		}
	}
	return false
}

// isStack recognizes digits above each other that Poppler has joined into one word, as in ⅓.
func isStack(w, beside box) bool {
	margin := 0.1 * beside.height()
	return w.top < beside.top-margin && w.bottom > beside.bottom+margin && w.height() > 1.3*beside.height() && len(w.text) > 1 && strings.ContainsAny(w.text, "0123456789")
}

// marked returns a word with the marks of its script.
func (l *layout) marked(i int) string {
	s, text := l.scripts[i], l.words[i].text
	if s.mark == "" {
		return text
	}
	if i == 0 || l.scripts[i-1] != s {
		text = s.mark + text
	}
	if i == len(l.words)-1 || l.scripts[i+1] != s {
		text += "}"
	}
	return text
}

// joined returns the words with each script inside its base, for the cells of tables.
func (l *layout) joined() (out []box) {
	words := slices.Clone(l.words)
	for i, s := range l.scripts {
		if s.mark == "" {
			continue
		}
		base := &words[s.base]
		if l.words[i].left < base.left {
			base.left, base.text = l.words[i].left, l.marked(i)+base.text
		} else {
			base.right, base.text = max(base.right, l.words[i].right), base.text+l.marked(i)
		}
	}
	for i, w := range words {
		if l.scripts[i].mark == "" {
			out = append(out, w)
		}
	}
	return out
}

// markText adds the marks to pdftotext's text of the page. It reports false if a script
// is not beside its base there.
func (l *layout) markText(text string) (_ string, intact bool) {
	const reach = 200
	var out strings.Builder
	intact = true
	for i, w := range l.words {
		s := l.scripts[i]
		word := w.text
		if s.mark == "" {
			word = strings.TrimSuffix(word, "-") // the hyphen at a line's end is dropped
		}
		at := strings.Index(text[:min(len(text), reach+len(word))], word)
		if at < 0 {
			intact = intact && s.mark == ""
			continue
		}
		out.WriteString(text[:at])
		text = text[at+len(word):]
		if s.mark == "" {
			out.WriteString(word)
			continue
		}
		out.WriteString(l.marked(i))
		follows := i > 0 && (s.base == i-1 || l.scripts[i-1].mark != "" && l.scripts[i-1].base == s.base)
		intact = intact && (follows || s.base == i+1)
	}
	return out.String() + text, intact
}
