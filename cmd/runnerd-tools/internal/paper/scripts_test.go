package paper

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/pdftest"
)

// line draws 10-point text. A part that starts with ^, _ or ~ is raised, lowered or in small capitals.
func line(x, y int, parts ...string) string {
	out := fmt.Sprintf("BT %d %d Td ", x, y)
	for _, part := range parts {
		style, ok := map[byte]string{'^': "7 Tf 3.6", '_': "7 Tf -1.5", '~': "8 Tf 0"}[part[0]]
		if ok {
			part = part[1:]
		} else {
			style = "10 Tf 0"
		}
		out += fmt.Sprintf("/Latin %s Ts <%x> Tj ", style, part)
	}
	return out + "0 Ts ET\n"
}

func TestExponentsAndIndicesKeepTheirMeaning(t *testing.T) {
	text := line(50, 700, "We counted 10", "^6", " cells in H", "_2", "O, and 3 x 10", "^-9", ", then 2", "^n + 1", " more.") +
		line(50, 688, "It holds 5 ", "^14", "C atoms, as S", "~MITH", " wrote in 2001", "^12", ".") +
		"BT 50 676 Td /Latin 10 Tf (Seeds are 2) Tj /Latin 7 Tf 2.9 Ts (127) Tj /Latin 10 Tf 0 Ts ( steps apart.) Tj ET\n" // with TeX's fonts, the tops are level
	var table string
	for i, row := range []string{"low", "mid", "high"} {
		table += line(50, 700-14*i, row) + line(120, 700-14*i, "10", fmt.Sprint("^", i+3))
	}
	fraction := line(50, 700, "The share is 2") + line(114, 704, "~1") + line(114, 696, "~3") + line(122, 700, "of all.")
	display := line(50, 700, "The share is") + line(110, 707, "15") + line(110, 693, "32") + line(126, 700, "of all.")
	p, read := extract(t, workspace(t, pdftest.Document(600, text, table, fraction, display)))
	got := read("fulltext.md")
	for _, want := range []string{"10^{6} cells in H_{2}O, and 3 x 10^{-9}, then 2^{n + 1} more.", "5 ^{14}C atoms, as SMITH wrote in 2001^{12}.", "2^{127} steps"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
	if got := read("tables/table-0001-p2.csv"); got != "low,10^{3}\nmid,10^{4}\nhigh,10^{5}\n" {
		t.Errorf("the table: %q", got)
	}
	if !slices.ContainsFunc(p.Warnings, func(w string) bool { return strings.Contains(w, "fractions") && strings.HasSuffix(w, "pages: 3, 4") }) {
		t.Errorf("warnings: %q", p.Warnings)
	}
}

// Marks are only ever added.
func FuzzMarkText(f *testing.F) {
	f.Add("106 a-\nb", `<word xMin="0" yMin="0" xMax="10" yMax="9">10</word><word xMin="10" yMin="-2" xMax="14" yMax="4">6</word><word xMin="20" yMin="0" xMax="30" yMax="9">a-</word>`)
	f.Fuzz(func(t *testing.T, text, words string) {
		l := newLayout(parseWords(words))
		got, _ := l.markText(text)
		bare := strings.NewReplacer("^", "", "_", "", "{", "", "}", "")
		if l.hasStack(); bare.Replace(got) != bare.Replace(text) || len(l.joined()) > len(l.words) {
			t.Errorf("%q became %q", text, got)
		}
	})
}

func TestMinusIsRaisedOnlyInAnExponent(t *testing.T) {
	base := box{top: 0, bottom: 8.6, text: "10"}
	for minus, want := range map[box]string{
		{top: -1.2, bottom: 8.2, text: "−"}:  "",
		{top: 2, bottom: 9.5, text: ","}:     "",
		{top: -0.6, bottom: 16.5, text: "−"}: "",
		{top: -1.9, bottom: 10, text: "−6"}:  superscript,
	} {
		if got := markOf(minus, base); got != want {
			t.Errorf("%v: %q, want %q", minus, got, want)
		}
	}
}
