package model

import "strings"

// Unfence returns the longest Markdown code block of a reply and the text around
// it. A reply without a complete block is returned as the block.
func Unfence(reply string) (block, around string) {
	lines := strings.SplitAfter(reply, "\n")
	block, open, width, longest := reply, -1, 0, -1
	for i, line := range lines {
		rest := strings.TrimLeft(line, "`")
		switch ticks := len(line) - len(rest); {
		case ticks < 3:
		case open < 0:
			open, width = i, ticks
		case ticks >= width && strings.TrimSpace(rest) == "":
			if body := strings.Join(lines[open+1:i], ""); len(body) > longest {
				block, around, longest = body, strings.Join(lines[:open], "")+strings.Join(lines[i+1:], ""), len(body)
			}
			open = -1
		}
	}
	return block, strings.TrimSpace(around)
}

// Fence puts text into a Markdown code block that the text cannot close.
func Fence(text string) string {
	longest, run := 2, 0
	for _, c := range text {
		if run++; c != '`' {
			run = 0
		}
		longest = max(longest, run)
	}
	fence := strings.Repeat("`", longest+1) + "\n"
	return fence + strings.TrimSuffix(text, "\n") + "\n" + fence
}
