package linesearch

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"strings"
)

// needle is a text to look for; with fold ASCII letters match in either case.
type needle struct {
	text []byte // in lower case when fold is set
	fold bool
	// rare is the place in text of the character that is likely the rarest: its
	// occurrences are looked at.
	rare int
}

func newNeedle(text string, fold bool) needle {
	lower := strings.ToLower(text)
	if fold = fold && lower != strings.ToUpper(text); fold {
		text = lower
	}
	n := needle{text: []byte(text), fold: fold}
	for i := range n.text {
		if commonness(n.text[i]) < commonness(n.text[n.rare]) {
			n.rare = i
		}
	}
	return n
}

// commonness orders characters by how often texts and programs have them.
func commonness(c byte) int { return strings.IndexByte("zqjxkvbwygpfmucdhlrsnioate ", c) }

// hunt finds a needle's occurrences in one text from its start to its end.
type hunt struct {
	needle
	in []byte
}

// next gives the first occurrence at or behind from, or -1. from never goes back.
func (h *hunt) next(from int) int {
	if !h.fold {
		if i := bytes.Index(h.in[from:], h.text); i >= 0 {
			return from + i
		}
		return -1
	}
	for ; from+len(h.text) <= len(h.in); from++ {
		if from = h.candidate(from); h.equal(from) {
			return from
		}
	}
	return -1
}

// candidate skips, eight at a time, the positions at which the rare character or
// one end of the needle differs in more than the case bit.
func (h *hunt) candidate(from int) int {
	const ones, caseBits, highBits = 0x0101010101010101, 0x2020202020202020, 0x8080808080808080
	end := 0
	if h.rare < len(h.text)/2 {
		end = len(h.text) - 1
	}
	a, b := h.in[from+h.rare:], h.in[from+end:]
	wantA, wantB := ones*uint64(h.text[h.rare]), ones*uint64(h.text[end])
	i := 0
	for n := min(len(a), len(b)); i+8 <= n; i += 8 {
		differ := ((binary.LittleEndian.Uint64(a[i:i+8]) ^ wantA) | (binary.LittleEndian.Uint64(b[i:i+8]) ^ wantB)) &^ caseBits
		if zeros := (differ - ones) &^ differ & highBits; zeros != 0 {
			return from + i + bits.TrailingZeros64(zeros)/8
		}
	}
	return from + i
}

func (h *hunt) equal(start int) bool {
	if start+len(h.text) > len(h.in) {
		return false
	}
	for i, c := range h.text {
		if got := h.in[start+i]; got != c && got != upperOf(c) {
			return false
		}
	}
	return true
}

func upperOf(c byte) byte {
	if 'a' <= c && c <= 'z' {
		return c - 'a' + 'A'
	}
	return c
}
