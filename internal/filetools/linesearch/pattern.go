package linesearch

import (
	"context"
	"io"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"

	"skerry.internal/proto/problem"
)

const (
	maxPattern = 1000
	// maxPatternSize bounds the steps that an expression takes for a character.
	maxPatternSize = 2000
	// longLine is the length in bytes from which a line's match can be cancelled.
	longLine = 16 << 10
)

// Pattern finds lines. It is safe for concurrent use.
type Pattern struct {
	// needle is in every line that matches; "": not known.
	needle needle
	// expression decides on a line that has the needle; nil: the needle does.
	expression *regexp.Regexp
}

// ParsePattern checks a pattern of GrepFiles: text, or an expression of RE2's
// syntax. Without caseSensitive upper and lower case are the same.
func ParsePattern(text string, isRegex, caseSensitive bool) (*Pattern, error) {
	switch {
	case text == "":
		return nil, problem.Invalid("pattern", "give the text to look for", "is empty")
	case len(text) > maxPattern:
		return nil, problem.Limit("pattern", "1000 bytes", "use a shorter pattern")
	case strings.ContainsAny(text, "\n\x00"):
		return nil, problem.Invalid("pattern", "look for one line at a time", "has a line break or a NUL byte")
	case !isRegex && (caseSensitive || isASCII(text)):
		return &Pattern{needle: newNeedle(text, !caseSensitive)}, nil
	case !isRegex:
		text = regexp.QuoteMeta(text)
	}
	if !caseSensitive {
		text = "(?i)" + text
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, problem.Invalid("pattern", "use RE2's syntax, or leave regex out to look for the text itself", "is not a regular expression: %v", err)
	}
	if patternSize(tree) > maxPatternSize {
		return nil, problem.Limit("pattern", "2000 parts with repetitions written out", "repeat less")
	}
	expression, err := regexp.Compile(text)
	if err != nil {
		return nil, problem.Invalid("pattern", "use a simpler expression", "is not a regular expression: %v", err)
	}
	return &Pattern{needle: required(tree), expression: expression}, nil
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// patternSize is about how many instructions an expression compiles to.
func patternSize(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += patternSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return n
}

// required gives the longest text that it knows to be in whatever matches.
func required(re *syntax.Regexp) needle {
	switch {
	case re.Op == syntax.OpLiteral:
		return literalNeedle(re.Rune, re.Flags&syntax.FoldCase != 0)
	case re.Op == syntax.OpCapture, re.Op == syntax.OpPlus, re.Op == syntax.OpRepeat && re.Min > 0:
		return required(re.Sub[0])
	case re.Op == syntax.OpConcat:
		var best needle
		for _, sub := range re.Sub {
			if n := required(sub); len(n.text) > len(best.text) {
				best = n
			}
		}
		return best
	}
	return needle{}
}

// literalNeedle leaves out characters that also match bytes other than their
// own: what folds beyond ASCII, and U+FFFD, which matches all that is no UTF-8.
func literalNeedle(runes []rune, fold bool) needle {
	parts := strings.FieldsFunc(string(runes), func(r rune) bool {
		return r == utf8.RuneError || (fold && (r >= utf8.RuneSelf || strings.ContainsRune("kKsS", r)))
	})
	longest := ""
	for _, p := range parts {
		if len(p) > len(longest) {
			longest = p
		}
	}
	return newNeedle(longest, fold)
}

// match gives where in a line the pattern first matches; at is where its needle is.
func (p *Pattern) match(ctx context.Context, line []byte, at int) (int, bool) {
	if p.expression == nil {
		return at, true
	}
	var where []int
	if len(line) < longLine {
		where = p.expression.FindIndex(line)
	} else {
		where = p.expression.FindReaderIndex(&lineRunes{ctx: ctx, rest: line})
	}
	if where == nil {
		return 0, false
	}
	return where[0], true
}

// lineRunes reads a line until ctx ends: a match in it may take long.
type lineRunes struct {
	ctx  context.Context //nolint:containedctx // an io.RuneReader has no other way to be cancelled
	rest []byte
	read int
}

// ReadRune implements io.RuneReader.
func (l *lineRunes) ReadRune() (rune, int, error) {
	l.read++
	if len(l.rest) == 0 || (l.read%1024 == 0 && l.ctx.Err() != nil) {
		return 0, 0, io.EOF
	}
	r, size := utf8.DecodeRune(l.rest)
	l.rest = l.rest[size:]
	return r, size, nil
}
