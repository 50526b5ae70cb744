package paper

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"skerry.internal/proto/problem"
)

func (x *extraction) readInfo(ctx context.Context) error {
	out, err := x.poppler(ctx, "pdfinfo", "-enc", "UTF-8", x.pdf)
	if err != nil {
		return err
	}
	// The last line for a key wins: a title can imitate the lines that follow it.
	info := map[string]string{}
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(line, ":")
		info[key] = strings.TrimSpace(value)
	}
	x.title = fmt.Sprintf("%.200s", info["Title"])
	if x.PageCount, err = strconv.Atoi(info["Pages"]); err != nil || x.PageCount < 1 {
		return problem.Invalid("path", "check that the file is a complete PDF", "the PDF has no pages")
	}
	if x.PageCount > maxPages {
		return problem.Limit("path", "200 pages", splitRemedy)
	}
	return nil
}

func (x *extraction) writeText(ctx context.Context) error {
	out, err := x.poppler(ctx, "pdftotext", "-enc", "UTF-8", x.pdf, "-")
	if err != nil {
		return err
	}
	markdown, err := x.paginate(string(out))
	if err != nil {
		return err
	}
	return writeFile(x.dir, x.TextPath, markdown)
}

// paginate records the pages of pdftotext's output and returns them as Markdown.
func (x *extraction) paginate(text string) ([]byte, error) {
	if len(text) > maxOutput || utf8.RuneCountInString(text)-x.PageCount > maxCharacters {
		return nil, problem.Limit("path", "20000000 characters", splitRemedy)
	}
	text = x.markScripts(text)
	start := fmt.Sprintf("%.500s", strings.TrimSpace(text))
	firstLine, _, _ := strings.Cut(start, "\n")
	x.title, x.excerpt = cmp.Or(x.title, firstLine), strings.Join(strings.Fields(start), " ")
	markdown := []byte("# Extracted PDF text\n")
	for i, content := range strings.SplitN(text, "\f", x.PageCount) {
		content = strings.TrimSpace(content)
		n := utf8.RuneCountInString(content)
		x.TextCharacters += n
		x.Pages = append(x.Pages, page{Page: i + 1, TextCharacters: n, NeedsVision: n < visionBelow})
		if n < visionBelow {
			x.warn("pages marked needsVision have little or no text; view their images with read_media")
		}
		markdown = fmt.Appendf(markdown, "\n## Page %d\n\n%s\n", i+1, cmp.Or(content, "_This page has no text layer._"))
	}
	return markdown, nil
}

// markScripts writes exponents and indices as in TeX, and warns of what it cannot express.
func (x *extraction) markScripts(text string) string {
	pages := strings.SplitN(text, "\f", x.PageCount)
	var doubtful []string
	for i, l := range x.layouts[:min(len(x.layouts), len(pages))] {
		var intact bool
		if pages[i], intact = l.markText(pages[i]); !intact || l.hasStack() {
			doubtful = append(doubtful, strconv.Itoa(i+1))
		}
	}
	if len(doubtful) > 0 {
		x.warn("fractions and other formulas are flattened, which can change their numbers; check them against the images of these pages: %s", strings.Join(doubtful, ", "))
	}
	return strings.Join(pages, "\f")
}
