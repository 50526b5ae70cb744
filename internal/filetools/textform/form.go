// Package textform detects a text file's encoding and line endings, decodes the
// file, and converts new text to the same form.
package textform

import (
	"bytes"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"skerry.internal/proto/problem"
)

// UTF8 is the name of the default encoding.
const UTF8 = "utf-8"

// Encoding is a character encoding. The zero value means that it is not known.
type Encoding struct {
	Name  string
	BOM   string
	codec encoding.Encoding // nil for UTF-8
}

// marked lists UTF-32LE before UTF-16LE, whose mark is a prefix of its own.
var marked = []Encoding{
	{UTF8, "\xef\xbb\xbf", nil},
	{"utf-32le", "\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"utf-32be", "\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"utf-16le", "\xff\xfe", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
	{"utf-16be", "\xfe\xff", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
}

var aliases = map[string]string{
	"utf16": "utf16le", "utf32": "utf32le", "utf8sig": "utf8", "utf8bom": "utf8", "macroman": "macintosh",
	"cp932": "sjis", "cp936": "gbk", "cp949": "euc-kr", "cp950": "big5",
}

// Lookup finds an encoding by its WHATWG label or common Python name.
func Lookup(name string) (Encoding, error) {
	dashed := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "_", "-")
	short := strings.ReplaceAll(dashed, "-", "")
	switch short {
	case "", "auto", "default":
		return Encoding{}, nil
	case "utf8":
		return Encoding{Name: UTF8}, nil
	}
	for _, e := range marked {
		if n := strings.ReplaceAll(e.Name, "-", ""); n == short || n == aliases[short] {
			return e, nil
		}
	}
	for _, label := range []string{dashed, short, aliases[short]} {
		if codec, err := htmlindex.Get(label); err == nil && codec != encoding.Replacement {
			canonical, err := htmlindex.Name(codec)
			return Encoding{Name: canonical, codec: codec}, err
		}
	}
	return Encoding{}, problem.Invalid("encoding", "use a name such as utf-8, gb18030, big5, shift_jis, utf-16le or windows-1252", "%.40q is not a known encoding", name)
}

func (e Encoding) wide() bool {
	return strings.HasPrefix(e.Name, "utf-16") || strings.HasPrefix(e.Name, "utf-32")
}

// Encode converts text, without adding a byte order mark. An error names field.
func (e Encoding) Encode(field, text string) (string, error) {
	if e.codec == nil {
		return text, nil
	}
	encoder := e.codec.NewEncoder()
	out, err := encoder.String(text)
	if err == nil {
		return out, nil
	}
	for _, r := range text {
		if _, err := encoder.String(string(r)); err != nil {
			return "", problem.Invalid(field, "use another character, or convert the file to UTF-8 with iconv", "%q cannot be stored in %s", r, e.Name)
		}
	}
	return "", err
}

// Form is how a file stores its text.
type Form struct {
	Encoding
	Binary bool
	// Rival names another encoding that fits about as well, if there is one.
	Rival string
	// Ending is "\r\n", "\r", or empty for LF.
	Ending string
	// notUTF8 is set if the caller named UTF-8 and the content is something else.
	notUTF8 bool
	// maybeGBK is set if GB18030 was detected: the file's readers may know only its subset GBK.
	maybeGBK bool
}

// Check refuses text whose bytes would depend on a doubtful encoding.
func (f Form) Check(text string) error {
	switch {
	case asciiPrefix([]byte(text)) == len(text):
	case f.notUTF8:
		return problem.Invalid("encoding", "name the file's own encoding, or convert the file with iconv", "the file is not UTF-8 text, and the change is not ASCII")
	case f.Rival != "":
		return problem.Invalid("encoding", "set encoding to "+f.Name+" if the file reads correctly, or else to its real encoding",
			"the file could be %s or %s, and the change is not ASCII", f.Name, f.Rival)
	case f.maybeGBK:
		if _, err := simplifiedchinese.GBK.NewEncoder().String(text); err != nil {
			return problem.Invalid("encoding", "use other characters, or set encoding to gb18030 if the file's readers support it",
				"the file could be GBK, and the change has a character that GBK lacks")
		}
	}
	return nil
}

// Lines gives text the file's line endings.
func (f Form) Lines(text string) string {
	if f.Ending == "" {
		return text
	}
	return strings.ReplaceAll(LF(text), "\n", f.Ending)
}

// LF replaces CRLF with LF.
func LF(text string) string { return strings.ReplaceAll(text, "\r\n", "\n") }

// endingOf returns the prevailing line ending. Text that starts with a lone CR is a progress bar.
func endingOf(text []byte) string {
	first := bytes.IndexByte(text, '\r')
	if first < 0 {
		return ""
	}
	switch lines := bytes.Count(text, []byte("\n")); {
	case lines == 0 && first > 0 && first < sampleBytes-1:
		return "\r"
	case 2*bytes.Count(text, []byte("\r\n")) > lines:
		return "\r\n"
	}
	return ""
}
