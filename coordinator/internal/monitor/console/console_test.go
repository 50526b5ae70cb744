package console

import (
	"fmt"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/format/termtext"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTable(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		want [][]string
	}{
		"commas":          {"a,b\n\"1,5\", 2\n", [][]string{{"a", "b"}, {"1,5", "2"}}},
		"decimal commas":  {"a;b\n1,5;2,5\n3,5;4\n", [][]string{{"a", "b"}, {"1,5", "2,5"}, {"3,5", "4"}}},
		"tabs":            {"a\tb\tc\n1\t\tx, y\n", [][]string{{"a", "b", "c"}, {"1", "", "x, y"}}},
		"Excel's hint":    {"sep=;\na,1;b,2\n", [][]string{{"a,1", "b,2"}}},
		"title and blank": {"Results; May\n\na,b\n,\n1,2\n", [][]string{{"Results; May"}, {"a", "b"}, {"1", "2"}}},
		"one column":      {"a\n1\n", [][]string{{"a"}, {"1"}}},
	} {
		if got, cut := table(c.text); cut || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %q, cut %t", name, got, cut)
		}
	}
	for text, want := range map[string]bool{strings.Repeat("1,2\n", 100): false, strings.Repeat("1,2\n", 101): true, strings.Repeat("1,", 29): false, strings.Repeat("1,", 30): true} {
		if _, cut := table(text); cut != want {
			t.Errorf("%d bytes: cut is %t", len(text), cut)
		}
	}
}

func FuzzTable(f *testing.F) {
	f.Add("sep=;\na;\"b\n")
	f.Fuzz(func(t *testing.T, text string) {
		rows, _ := table(text)
		for i, row := range rows {
			if i >= maxTableRows || len(row) > maxTableColumns {
				t.Fatalf("row %d has %d columns", i, len(row))
			}
		}
	})
}

func TestRedirectStaysInTheConsole(t *testing.T) {
	for target, want := range map[string]string{
		"/ui/file?path=../a\\b": "/ui/file?path=../a\\b",
		"":                      Path,
		"//other.example/ui/":   Path,
		"https://other.example": Path,
		"/ui/../\\host":         Path,
		"/ui/..//other.example": Path,
	} {
		w := httptest.NewRecorder()
		if redirect(w, httptest.NewRequest("POST", "/ui/login", nil), target); w.Header().Get("Location") != want {
			t.Errorf("%q goes to %q", target, w.Header().Get("Location"))
		}
	}
}

func TestSessionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSessions()
		valid := func(id string) bool { _, ok := s.find(id); return ok }
		admin, first := s.begin("a", "admin"), s.begin("b", "lab")
		time.Sleep(time.Second) // fake clock
		for i := 1; i < sessionsPerGroup; i++ {
			s.begin(fmt.Sprint(i), "lab")
		}
		if !valid(first) {
			t.Error("a session ended at the limit")
		}
		if s.begin("c", "lab"); valid(first) || !valid(admin) {
			t.Error("past the limit, only the group's oldest session must end")
		}
		time.Sleep(sessionLife + time.Second) // fake clock
		if valid(admin) || valid("") {
			t.Error("an expired or empty id is valid")
		}
		if s.begin("d", "lab"); len(s.byID) != 1 {
			t.Errorf("%d sessions are kept", len(s.byID))
		}
	})
}

func TestLogTextMarksDroppedOutput(t *testing.T) {
	var screen termtext.Screen
	records := func(text string) []*skerryv1.LogRecord { return []*skerryv1.LogRecord{{Data: []byte(text)}} }
	if got := logText(&screen, records("a\r\n5%\r9%\a"), 0); got != (logUpdate{Pending: "a\n9%<U+0007>"}) {
		t.Errorf("%+v", got)
	}
	if got := logText(&screen, records("z"), 7); got != (logUpdate{Final: "a\n9%<U+0007>\n[7 bytes are no longer retained]\n", Pending: "z"}) {
		t.Errorf("%+v", got)
	}
}

func TestImageNameShortensOnlyIDs(t *testing.T) {
	const name = "registry.example/library/debian:12"
	for image, want := range map[string]string{"sha256:0123456789abcdef0123": "sha256:0123456789ab", "sha256:1": "sha256:1", name: name} {
		if got := imageName(image); got != want {
			t.Errorf("%s: got %s", image, got)
		}
	}
}
