package web

import (
	"slices"
	"strings"

	"golang.org/x/net/html"
)

// scriptMarks begin the text of tags that Markdown lacks.
var scriptMarks = map[string]string{"sup": "^{", "sub": "_{", "del": "{deleted: ", "s": "{deleted: "}

// mathMarks surround the children of MathML elements: before the first, between them, and after the last.
var mathMarks = map[string][]string{
	"msup": {"", "^{", "}"}, "msub": {"", "_{", "}"}, "msubsup": {"", "_{", "}^{", "}"},
	"mover": {"", "^{", "}"}, "munder": {"", "_{", "}"}, "munderover": {"", "_{", "}^{", "}"},
	"mfrac": {"(", ")/(", ")"}, "mroot": {"root(", ", ", ")"},
}

// markScripts keeps the meaning of raised, lowered and stacked text: 10<sup>6</sup> is not 106.
func markScripts(root *html.Node) {
	for _, n := range slices.Collect(root.Descendants()) {
		if n.Type != html.ElementNode {
			continue
		}
		switch mark := scriptMarks[scriptTag(n)]; {
		case mark != "":
			surround(n, mark, "}")
		case n.Data == "msqrt":
			surround(n, "sqrt(", ")")
		case n.Data == "mtd", n.Data == "annotation": // a cell of a matrix, and the formula again in TeX
			surround(n, " ", " ")
		case mathMarks[n.Data] != nil:
			separate(n, mathMarks[n.Data])
		}
	}
}

// scriptTag returns the tag that an element's own style imitates, or else its tag.
func scriptTag(n *html.Node) string {
	for _, a := range n.Attr {
		switch style := strings.ReplaceAll(strings.ToLower(a.Val), " ", ""); {
		case a.Key != "style":
		case strings.Contains(style, "vertical-align:super"):
			return "sup"
		case strings.Contains(style, "vertical-align:sub") && n.FirstChild != nil:
			return "sub"
		}
	}
	return n.Data
}

func textNode(text string) *html.Node { return &html.Node{Type: html.TextNode, Data: text} }

func surround(n *html.Node, before, after string) {
	if n.FirstChild != nil {
		n.InsertBefore(textNode(before), n.FirstChild)
		n.AppendChild(textNode(after))
	}
}

func separate(n *html.Node, marks []string) {
	children := slices.DeleteFunc(slices.Collect(n.ChildNodes()), func(c *html.Node) bool { return c.Type != html.ElementNode })
	for i, child := range children[:min(len(children), len(marks)-1)] {
		n.InsertBefore(textNode(marks[i]), child)
	}
	n.AppendChild(textNode(marks[len(marks)-1]))
}
