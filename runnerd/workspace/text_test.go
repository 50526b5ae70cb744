package workspace

import (
	"os"
	"strings"
	"testing"

	"skerry.internal/internal/filetools/textform"
)

func TestToolsKeepAFilesForm(t *testing.T) {
	w := newBed(t).workspace(t)
	for _, name := range []string{"utf-8", "utf-8-sig", "utf-16", "utf-16be", "utf-32", "gb18030"} {
		for _, ending := range []string{"\n", "\r\n", "\r"} {
			e, _ := textform.Lookup(name)
			saved := func(text string) string {
				raw, _ := e.Encode("", strings.ReplaceAll(text, "\n", ending))
				return e.BOM + raw
			}
			same := func(tool, got, want string, err error) {
				if err != nil || got != want {
					t.Fatalf("%s of %s %q: %q, %v; want %q", tool, name, ending, got, err, want)
				}
			}
			const clean = "name\n张三,北京\nend\n"
			v := tree(t, w, map[string]string{"f": saved(clean)})
			page, err := v.ReadText(t.Context(), "f", 1, 10)
			same("read", page.GetEncoding()+page.GetText(), e.Name+clean, err)
			found, err := v.Grep(t.Context(), Grep{Pattern: pattern(t, "^name$|北京$", true, true), Limit: 10})
			same("grep", places(found.Matches), "f:1:name|f:2:张三,北京", err)
			_, err = w.Edit(t.Context(), Edit{Path: "f", Old: "name\n张", New: "姓名\n\n王"})
			edited, _ := os.ReadFile(w.Tree() + "/f")
			tail, appendErr := w.EncodeText(t.Context(), Write{Path: "f", IfExists: IfExistsAppend}, "李四\n", "")
			same("edit", string(edited), saved("姓名\n\n王三,北京\nend\n"), err)
			same("append", e.BOM+string(tail), saved("李四\n"), appendErr)
		}
	}
}

func TestEditUnusualText(t *testing.T) {
	for _, c := range []struct{ content, old, with, encoding, want, refusal string }{
		{"a\r\nb\nc\r\nd\n", "b\nc", "x", "", "a\r\nx\r\nd\n", ""},
		{"a\r\nb\r\n", "\nb\n", "\n", "", "a\r\n", ""},
		{"a\nb\n", "a\r\nb", "c\r\nd", "", "c\nd\n", ""},
		{"a\r\nb a\nb", "a\nb", "", "", "", "2 times"},
		{"caf\xe9 x\n", "x", "y", "", "caf\xe9 y\n", ""},
		{"caf\xe9 x\n", "x", "è", "", "", "could be windows-1252"},
		{"caf\xe9 x\n", "x", "è", "latin-1", "caf\xe9 \xe8\n", ""},
		{"caf\xe9 x\n", "x", "名", "latin-1", "", "cannot be stored"},
		{"caf\xe9 x\n", "x", "è", "utf-8", "", "not UTF-8"},
		{"caf\xe9 x\n", "x", "y", "gbk", "", "not preserve"},
		{"\x95\\ \\", `\`, "/", "cp932", "\x95\\ /", ""},
		{"x", "x", "名", "gbk", "\xc3\xfb", ""},
		{"\xd5\xc5\xc8\xfd x", "x", "µ", "", "", "GBK lacks"},
		{"\xd5\xc5\xc8\xfd x", "x", "µ", "gb18030", "\xd5\xc5\xc8\xfd \x81\x30\x85\x38", ""},
		{"x,\xd7\xb4\xcc\xac", "x", "名", "", "", "could be utf-8 or gb18030"},
		{"café x", "x", "名", "", "café 名", ""},
		{"x", "x", "y", "none", "", "not a known encoding"},
	} {
		got, _, err := Edit{Old: c.old, New: c.with, Encoding: c.encoding}.text().Apply([]byte(c.content))
		if string(got) != c.want || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%q: %q, %v", c, got, err)
		}
	}
}
