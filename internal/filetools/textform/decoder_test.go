package textform

import (
	"io"
	"strings"
	"testing"
)

func TestDetection(t *testing.T) {
	for name, line := range map[string]string{
		"utf-8":        "温度 café 😀\n",
		"gb18030":      "样品编号,温度,压力,备注𠮷\n",
		"big5":         "樣品編號,溫度,壓力,備註\n",
		"shift_jis":    "これは実験の結果です。\n",
		"euc-jp":       "これは実験の結果です。\n",
		"euc-kr":       "이것은 실험 결과입니다. 온도와 압력을 측정했습니다.\n",
		"windows-1252": "Größe;Müller;25 °C;don’t;été\n",
		"windows-1251": "Результаты измерения температуры\n",
	} {
		e, _ := Lookup(name)
		// The second text has its first non-ASCII character across the end of a piece.
		for _, text := range []string{line, strings.Repeat("ab\n", 21845) + strings.Repeat(line, 4000)} {
			raw, _ := e.Encode("", text)
			var d Decoder
			if got, err := io.ReadAll(d.Reader(strings.NewReader(raw))); err != nil || d.Name != name || string(got) != text {
				t.Errorf("%d bytes of %s read as %s: %.40q, %v", len(raw), name, d.Name, got, err)
			}
		}
	}
}

func FuzzEditableLosesNothing(f *testing.F) {
	for _, seed := range []string{"a\r\n", "\xff\xfea\x00", "\xd5\xc5\xc8\xfd", "\x00\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		if text, form, err := Editable([]byte(raw), Encoding{}); err == nil {
			if again, err := form.Encode("", text); err != nil || form.BOM+again != raw {
				t.Errorf("%q became %q, %v", raw, again, err)
			}
		}
	})
}
