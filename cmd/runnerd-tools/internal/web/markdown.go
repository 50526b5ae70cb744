package web

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"codeberg.org/readeck/go-readability/v2"
	"github.com/JohannesKaufmann/html-to-markdown/v2/converter"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/base"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/commonmark"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/table"
	"golang.org/x/net/html"
	"golang.org/x/net/html/charset"
)

// decodeText converts a body to UTF-8. It reports false for binary content.
func decodeText(body []byte, contentType string) (string, bool) {
	// Sniffing alone takes a CSV file that starts with "BMI" for a bitmap.
	sniffed := http.DetectContentType(body)
	if sniffed == "application/pdf" || !strings.HasPrefix(sniffed, "text/") && (!isUTF8(body) || bytes.IndexByte(body, 0) >= 0) {
		return "", false
	}
	// DetermineEncoding guesses from the first 1024 bytes only.
	if encoding, _, certain := charset.DetermineEncoding(body, contentType); certain || !isUTF8(body) {
		var err error
		if body, err = encoding.NewDecoder().Bytes(body); err != nil {
			return "", false
		}
	}
	return strings.TrimPrefix(string(body), "\ufeff"), true
}

// isUTF8 tolerates a character that the size limit has cut.
func isUTF8(body []byte) bool {
	return utf8.Valid(body) || len(body) == maxBody && len(bytes.ToValidUTF8(body, nil)) > maxBody-utf8.UTFMax
}

// toMarkdown converts the main content of a page, or all of a page that has none.
func toMarkdown(source string, address *url.URL) (title, markdown string, err error) {
	node, err := html.Parse(strings.NewReader(source))
	if err != nil {
		return "", "", err
	}
	markScripts(node) // first, because the article has no styles
	if article, err := readability.FromDocument(node, address); err == nil && article.Node != nil {
		title, node = fmt.Sprintf("%.300s", article.Title()), article.Node
	}
	for n := range node.Descendants() { // inline images are long and unreadable
		n.Attr = slices.DeleteFunc(n.Attr, func(a html.Attribute) bool { return strings.HasPrefix(a.Val, "data:") })
	}
	tables := table.NewTablePlugin(table.WithNewlineBehavior(table.NewlineBehaviorPreserve), table.WithCellPaddingBehavior(table.CellPaddingBehaviorMinimal))
	out, err := converter.NewConverter(converter.WithPlugins(base.NewBasePlugin(), commonmark.NewCommonmarkPlugin(), tables)).
		ConvertNode(node, converter.WithDomain(address.String()))
	if title == "" {
		return "", string(out), err
	}
	return title, "# " + title + "\n\n" + string(out), err
}
