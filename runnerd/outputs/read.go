package outputs

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits of one read.
const (
	maxText    = 40 << 10 // bytes, in every mode
	maxLines   = 2000
	maxChars   = 40 << 10
	maxQuery   = 1000
	maxContext = 2000
	maxMatches = 100
)

// Read gives the part of an output that req asks for. The text is verbatim.
func (s *Store) Read(agent string, req *skerryv1.ReadOutputRequest) (*skerryv1.ReadOutputResponse, error) {
	if err := check(req); err != nil {
		return nil, err
	}
	text, err := s.load(agent, req.Ref)
	if err != nil {
		return nil, err
	}
	out := selectText(text, req)
	out.Advice = s.advice(req, out)
	return out, nil
}

func selectText(text string, req *skerryv1.ReadOutputRequest) *skerryv1.ReadOutputResponse {
	out := &skerryv1.ReadOutputResponse{Ref: req.Ref, TotalLines: lines(text), TotalChars: uint64(utf8.RuneCountInString(text))}
	switch {
	case req.Query != "":
		search(out, text, req)
	case byChars(req):
		readChars(out, text, req.GetCharOffset(), cmp.Or(int(req.CharLimit), maxChars))
	default:
		readLines(out, text, max(req.Offset, 1), cmp.Or(int(req.Limit), maxLines))
	}
	return out
}

func byChars(req *skerryv1.ReadOutputRequest) bool { return req.CharOffset != nil || req.CharLimit > 0 }

func check(req *skerryv1.ReadOutputRequest) error {
	modes := 0
	for _, used := range []bool{req.Offset > 0 || req.Limit > 0, byChars(req), req.Query != ""} {
		if used {
			modes++
		}
	}
	switch {
	case modes > 1:
		return problem.Invalid("query", "ask for lines, characters or a query", "lines, characters and a query are three ways to read, of which one call takes one")
	case req.Query == "" && (req.ContextChars != nil || req.MaxMatches > 0 || req.CaseSensitive):
		return problem.Invalid("query", "give the text to look for", "is missing")
	case len(req.Query) > maxQuery:
		return problem.Limit("query", "1000 bytes", "look for less")
	}
	for _, l := range []struct {
		field       string
		value, most uint32
	}{{"limit", req.Limit, maxLines}, {"charLimit", req.CharLimit, maxChars}, {"contextChars", req.GetContextChars(), maxContext}, {"maxMatches", req.MaxMatches, maxMatches}} {
		if l.value > l.most {
			return problem.Limit(l.field, fmt.Sprint(l.most), "ask for less and continue from there")
		}
	}
	return nil
}

func lines(text string) uint64 {
	n := uint64(strings.Count(text, "\n"))
	if text != "" && !strings.HasSuffix(text, "\n") {
		n++
	}
	return n
}

// readLines gives whole lines; a line that is longer than a read is cut, and
// the rest is there by characters.
func readLines(out *skerryv1.ReadOutputResponse, text string, from uint64, limit int) {
	at := 0
	for line := uint64(1); line < from && at < len(text); line++ {
		at += lineEnd(text[at:])
	}
	end := at
	for n := 0; n < limit && end < len(text); n++ {
		size := lineEnd(text[end:])
		if end > at && end+size-at > maxText {
			break
		}
		end += size
		from++
	}
	out.Text = text[at:end]
	if end < len(text) {
		out.NextOffset = from
	}
	if len(out.Text) > maxText {
		out.Text = cut(out.Text)
		out.NextCharOffset = uint64(utf8.RuneCountInString(text[:at+len(out.Text)]))
	}
}

func lineEnd(text string) int {
	if i := strings.IndexByte(text, '\n'); i >= 0 {
		return i + 1
	}
	return len(text)
}

// cut bounds a text by bytes without splitting a character.
func cut(text string) string {
	n := min(len(text), maxText)
	for n > 0 && n < len(text) && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}

func readChars(out *skerryv1.ReadOutputResponse, text string, from uint64, limit int) {
	rest := text[skip(text, from):]
	out.Text = cut(rest[:skip(rest, uint64(limit))])
	if len(out.Text) < len(rest) {
		out.NextCharOffset = from + uint64(utf8.RuneCountInString(out.Text))
	}
}

// skip is the length in bytes of the first n characters.
func skip(text string, n uint64) int {
	at := 0
	for ; n > 0 && at < len(text); n-- {
		_, size := utf8.DecodeRuneInString(text[at:])
		at += size
	}
	return at
}

func search(out *skerryv1.ReadOutputResponse, text string, req *skerryv1.ReadOutputRequest) {
	quoted := regexp.QuoteMeta(req.Query)
	if !req.CaseSensitive {
		quoted = "(?i)" + quoted
	}
	query := regexp.MustCompile(quoted)
	around := uint64(200)
	if req.ContextChars != nil {
		around = uint64(*req.ContextChars)
	}
	most, room := cmp.Or(int(req.MaxMatches), 20), maxText
	seen, line, char := 0, uint64(1), uint64(0) // line and char are those of seen
	for end := 0; ; {
		at := query.FindStringIndex(text[end:])
		if at == nil {
			return
		}
		at[0], at[1] = end+at[0], end+at[1]
		end = at[1]
		out.TotalMatches++
		if room <= 0 || len(out.Matches) == most {
			room = 0
			continue
		}
		line += uint64(strings.Count(text[seen:at[0]], "\n"))
		char += uint64(utf8.RuneCountInString(text[seen:at[0]]))
		seen = at[0]
		start := at[0]
		for n := around; n > 0 && start > 0; n-- {
			_, size := utf8.DecodeLastRuneInString(text[:start])
			start -= size
		}
		shown := text[start : at[1]+skip(text[at[1]:], around)]
		if room -= len(shown); room >= 0 || len(out.Matches) == 0 {
			out.Matches = append(out.Matches, &skerryv1.OutputMatch{Line: line, CharOffset: char, Text: shown})
		}
	}
}
