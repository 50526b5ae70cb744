package textform

import (
	"bytes"
	"encoding/binary"
	"math"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
)

// Costs are rough negative log probabilities. A common character costs the
// logarithm of the number of common characters in its encoding.
const (
	asciiCost   = 3
	rareCost    = 13
	invalidCost = 20
	sureMargin  = 3
)

// A model returns the cost and size of the non-ASCII character at p[i].
type model func(p []byte, i int) (float64, int)

var candidates = []struct {
	Encoding
	prior float64
	cost  model
	// twin is an encoding that the model cannot distinguish from this one.
	twin string
}{
	{Encoding{Name: "gb18030", codec: simplifiedchinese.GB18030}, 0, doubleByte(8.2, 0xa1, 0xa3, 0xb0, 0xd7, 0xa1), ""},
	{Encoding{Name: "big5", codec: traditionalchinese.Big5}, 3, doubleByte(8.6, 0xa1, 0xa1, 0xa4, 0xc6, 0x40), ""},
	{Encoding{Name: "shift_jis", codec: japanese.ShiftJIS}, 3, doubleByte(8.1, 0x81, 0x83, 0x88, 0x98, 0x40), ""},
	{Encoding{Name: "euc-jp", codec: japanese.EUCJP}, 3, doubleByte(8.2, 0xa1, 0xa5, 0xb0, 0xcf, 0xa1), ""},
	{Encoding{Name: "euc-kr", codec: korean.EUCKR}, 3, doubleByte(7.8, 0xa1, 0xa1, 0xb0, 0xc8, 0xa1), ""},
	{Encoding{Name: "windows-1252", codec: charmap.Windows1252}, 1, latin, "windows-1250"},
	{Encoding{Name: "windows-1251", codec: charmap.Windows1251}, 6, cyrillic, "windows-1253"},
}

// doubleByte models an encoding whose common characters have two ranges of lead bytes.
func doubleByte(common float64, from1, to1, from2, to2, minTrail byte) model {
	return func(p []byte, i int) (float64, int) {
		if c := p[i]; i+1 < len(p) && p[i+1] >= minTrail && (from1 <= c && c <= to1 || from2 <= c && c <= to2) {
			return common, 2
		}
		return rareCost, 2
	}
}

// latin expects accented letters to stand between ASCII characters.
func latin(p []byte, i int) (float64, int) {
	if i > 0 && p[i-1] >= utf8.RuneSelf {
		return 8, 1
	}
	return 4, 1
}

// cyrillic expects runs of lowercase letters.
func cyrillic(p []byte, i int) (float64, int) {
	if i > 0 && p[i-1] >= 0xc0 && p[i] >= 0xe0 {
		return 3.2, 1
	}
	return 7, 1
}

// guess returns the legacy encoding that fits a sample best, and any close rival.
func guess(sample []byte) (best Encoding, rival string) {
	lowest, second, twin := math.Inf(1), math.Inf(1), ""
	for _, c := range candidates {
		text, _ := c.codec.NewDecoder().Bytes(sample) // invalid input becomes U+FFFD
		cost := c.prior + distinctCost(sample, c.cost) + invalidCost*float64(bytes.Count(text, []byte("\ufffd")))
		if cost < lowest {
			second, rival = lowest, best.Name
			lowest, best, twin = cost, c.Encoding, c.twin
		} else if cost < second {
			second, rival = cost, c.Name
		}
	}
	if second-lowest >= sureMargin {
		rival = twin
	}
	return best, rival
}

// distinctCost counts each non-ASCII word once: a value that a table repeats is no new evidence.
func distinctCost(sample []byte, cost model) (total float64) {
	seen := map[string]bool{}
	for word := range bytes.FieldsFuncSeq(sample, func(r rune) bool { return r < '@' }) {
		if seen[string(word)] {
			continue
		}
		seen[string(word)] = true
		for i := 0; i < len(word); {
			c, size := float64(asciiCost), 1
			if word[i] >= utf8.RuneSelf {
				c, size = cost(word, i)
			}
			total, i = total+c, i+size
		}
	}
	return total
}

// mostlyUTF8 tolerates a few damaged bytes and, if cut is set, an incomplete last character.
func mostlyUTF8(p []byte, cut bool) bool {
	if utf8.Valid(p) {
		return true
	}
	good, bad := 0, 0
	for len(p) > 0 && (!cut || utf8.FullRune(p)) {
		r, size := utf8.DecodeRune(p)
		if good += size - 1; size == 1 && r == utf8.RuneError {
			bad++
		}
		p = p[size:]
	}
	return good >= 4*bad
}

func looksBinary(head []byte) bool {
	if bytes.IndexByte(head, 0) >= 0 {
		return true
	}
	control := func(r rune) bool { return r < '\a' || r > '\r' && r < ' ' && r != 0x1a && r != 0x1b }
	return !mostlyUTF8(head, len(head) >= sampleBytes) && (bytes.HasPrefix(head, []byte("%PDF-")) || bytes.ContainsFunc(head, control))
}

// asciiPrefix returns the number of ASCII bytes at the start of p.
func asciiPrefix(p []byte) int {
	rest, le := p, binary.LittleEndian
	for len(rest) >= 32 && (le.Uint64(rest)|le.Uint64(rest[8:])|le.Uint64(rest[16:])|le.Uint64(rest[24:]))&0x8080808080808080 == 0 {
		rest = rest[32:]
	}
	for len(rest) > 0 && rest[0] < utf8.RuneSelf {
		rest = rest[1:]
	}
	return len(p) - len(rest)
}

// alsoGBK reports whether valid UTF-8 has rare characters and is common Chinese in GBK.
func alsoGBK(p []byte) (rare bool) {
	for _, r := range string(p) {
		if r >= utf8.RuneSelf && (r >= 0x600 || r&0x3f < 0x21) {
			return false
		}
		rare = rare || r >= 0x220 && r < 0x370 || r >= 0x460
	}
	return rare
}
