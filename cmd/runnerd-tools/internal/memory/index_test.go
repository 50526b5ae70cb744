package memory

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func indexOf(t testing.TB) (index, func(files map[string]string) (read int)) {
	x, err := openIndex(t.Context(), ":memory:")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = x.Close() })
	return x, func(files map[string]string) (read int) {
		var list []*skerryv1.FileInfo
		for path, text := range files {
			list = append(list, &skerryv1.FileInfo{Path: path, Digest: text})
		}
		if err := x.update(t.Context(), list, func(_ context.Context, f *skerryv1.FileInfo) (string, error) { read++; return files[f.Path], nil }); err != nil {
			t.Fatal(err)
		}
		return read
	}
}

func TestIndexFollowsChanges(t *testing.T) {
	x, update := indexOf(t)
	files := map[string]string{"a": "用NPU训练模型\n\nCafé trains resnet-50\n", "b": "old", "c": "gone", "d": strings.Repeat("many\n", 31)}
	update(files)
	files["b"] = "\nnew 型模"
	if delete(files, "c"); update(files) != 1 {
		t.Error("an unchanged file was read")
	}
	const chinese, english = "a:1:用NPU训练模型", "a:3:Café trains resnet-50"
	for query, want := range map[string]string{"模型": chinese, "训": chinese, "npu": chinese, "cafe training": english, `"resnet-50`: english,
		"new NOT absent": "b:2:new 型模", "old": "", "gone": ""} {
		hits, err := x.search(t.Context(), query)
		got := ""
		for _, h := range hits {
			got += fmt.Sprintf("%s:%d:%s", h.Path, h.Line, h.Content)
		}
		if got != want || err != nil {
			t.Errorf("%s: %q, %v", query, got, err)
		}
	}
	if hits, _ := x.search(t.Context(), "many"); len(hits) != 30 {
		t.Errorf("%d hits", len(hits))
	}
}

func TestSentenceWithoutSpaces(t *testing.T) {
	x, update := indexOf(t)
	update(map[string]string{"a": "突变体已测序\n溶菌酶的热稳定性提高了，A42V突变体最好\n今天的天气\n学习率太高\nuse warmup\n" + strings.Repeat("无", 900) + "缓冲液"})
	for query, want := range map[string]string{"哪个突变体的热稳定性最好？": "[2 1]", "热稳定性": "[2]", "为什么要warmup？": "[5]", "别的问题": "[]", "用哪种缓冲液": "[6]"} {
		hits, err := x.search(t.Context(), query)
		var lines []uint64
		for _, h := range hits {
			if lines = append(lines, h.Line); h.Line == 6 && !strings.Contains(h.Content, "缓冲液") {
				t.Errorf("%s: the excerpt lacks the match", query)
			}
		}
		if fmt.Sprint(lines) != want || err != nil {
			t.Errorf("%s: lines %v, %v", query, lines, err)
		}
	}
}

func FuzzQueriesAndTranscripts(f *testing.F) {
	x, _ := indexOf(f)
	f.Add(`模型，"训练"？`)
	f.Add(`* ( " - text:`)
	f.Add(`{"type":"message","content":[{"text":"İİİİİx"}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := x.search(t.Context(), fmt.Sprintf("%.250s", text)); err != nil {
			t.Error(err)
		}
		all, _ := entries(text)
		for _, e := range all {
			if shown, _ := excerpt(e.Content, "x", 4); utf8.RuneCountInString(shown) > 4 || !strings.Contains(e.Content, shown) {
				t.Errorf("%q is no excerpt of %q", shown, e.Content)
			}
		}
	})
}
