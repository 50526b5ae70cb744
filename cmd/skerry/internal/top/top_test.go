package top

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// hostile is text that would change a terminal's title, colours and contents.
const hostile = "a\x1b]0;title\x07b\x1b[31mc\u009b2Jd\x1b[2Je\rf\x00g\u202eh\xffi\nj"

func hostileView() *topView {
	now := time.Now()
	v := newTopView(topCalls{})
	v.Update(clockMsg(now))
	v.Update(overviewMsg{seen: &overview{at: now,
		runners: []*skerryv1.Runner{{Name: hostile, State: "up", ScheduleReason: hostile, Version: hostile, Devices: []*skerryv1.DeviceCount{{Kind: hostile, Count: 2}}}, {Name: "b", State: "down"}},
		executions: []*skerryv1.Execution{{Id: "ex_1", Agent: hostile, Runner: hostile, State: "running", WaitingFor: hostile, Command: &skerryv1.Command{Shell: strings.Repeat(hostile, 9)}},
			{Id: "ex_2", State: "queued", Times: &skerryv1.Times{Accepted: timestamppb.New(now.Add(-time.Hour))}}},
		chips:     []*skerryv1.ListDevicesResponse{{Runner: hostile, Devices: []*skerryv1.Device{{Id: "c0", Fault: hostile, Lease: &skerryv1.DeviceLease{Agent: hostile, ExecutionId: "ex_1"}}}}},
		transfers: []*skerryv1.Transfer{{Id: "tr_1", Problem: &skerryv1.TransferProblem{Message: hostile}}},
		missing:   map[string]string{partChips: hostile},
	}})
	return v
}

func keys(v *topView, names ...string) (last tea.Cmd) {
	for _, name := range names {
		key := tea.KeyPressMsg{Text: name}
		if code, special := map[string]rune{"enter": tea.KeyEnter, "esc": tea.KeyEscape, "up": tea.KeyUp, "home": tea.KeyHome}[name]; special {
			key = tea.KeyPressMsg{Code: code}
		}
		_, last = v.Update(key)
	}
	return last
}

var ownStyles = regexp.MustCompile(`\x1b\[[0-9]{0,2}m`)

// wantHarmless checks a screen: nothing of what agents wrote acts on the
// terminal, and all fits.
func wantHarmless(t *testing.T, v *topView) {
	t.Helper()
	lines := strings.Split(v.View().Content, "\n")
	if len(lines) > v.height {
		t.Errorf("%d x %d: %d lines", v.width, v.height, len(lines))
	}
	for _, line := range lines {
		if w := ansi.StringWidth(line); w > v.width {
			t.Errorf("%d x %d: %d cells: %q", v.width, v.height, w, line)
		}
		if strings.ContainsFunc(ownStyles.ReplaceAllString(line, ""), func(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }) {
			t.Errorf("a control character reaches the terminal: %q", line)
		}
	}
}

func TestTopIsHarmlessAtEverySize(t *testing.T) {
	v := hostileView()
	for _, width := range []int{1, 2, 20, 44, 80, 200, 500} {
		for _, height := range []int{1, 2, 3, 5, 12, 24, 60} {
			v.Update(tea.WindowSizeMsg{Width: width, Height: height})
			for _, key := range []string{"1", "2", "3", "4", "s", "r", "x", "n", "/"} {
				keys(v, key)
				wantHarmless(t, v)
			}
			keys(v, "esc", "2", "enter")
			v.reader.take(pageMsg{execution: &skerryv1.Execution{Id: "ex_1", Agent: hostile, Command: &skerryv1.Command{Shell: hostile}},
				page: &skerryv1.ReadExecutionLogsResponse{NextCursor: 9, Records: []*skerryv1.LogRecord{{Data: []byte(strings.Repeat(hostile, 50))}}}})
			wantHarmless(t, v)
			keys(v, "home")
			wantHarmless(t, v)
			v.Update(pageMsg{reader: v.reader, err: errors.New(hostile)})
			wantHarmless(t, v)
			keys(v, "esc")
		}
	}
}

func TestTopAsksBeforeItCancels(t *testing.T) {
	v := hostileView()
	v.Update(tea.WindowSizeMsg{Width: 100, Height: 40})
	var cancelled []string
	v.calls.cancel = func(id string) tea.Msg { cancelled = append(cancelled, id); return cancelMsg{id: id} }
	if cmd := keys(v, "2", "x", "enter"); cmd != nil || v.asking != "" {
		t.Error("enter is taken for yes")
	}
	cmd := keys(v, "x", "y")
	if len(cancelled) != 0 || cmd == nil {
		t.Fatalf("cancelled %v before the answer was given", cancelled)
	}
	v.Update(cmd())
	if len(cancelled) != 1 || cancelled[0] != "ex_1" || !strings.Contains(v.View().Content, "ex_1 is being cancelled") {
		t.Errorf("cancelled %v\n%s", cancelled, v.View().Content)
	}
}

func TestTopFiltersAndSorts(t *testing.T) {
	v := hostileView()
	keys(v, "2", "/", "q", "u", "e", "u", "e", "d", "enter")
	if rows := v.parts[1].rows; len(rows) != 1 || rows[0].key != "ex_2" || len(v.parts[0].rows) != 0 {
		t.Errorf("filtered: %v", rows)
	}
	keys(v, "esc", "s", "s", "s", "r") // by age, oldest first
	if rows := v.parts[1].rows; len(rows) != 2 || rows[0].key != "ex_2" {
		t.Errorf("sorted: %v", rows)
	}
}

// One round of calls at a time, and none while the last one rests.
func TestTopKeepsItsPace(t *testing.T) {
	v := newTopView(topCalls{overview: func() tea.Msg { return nil }})
	v.now = time.Now()
	if v.round() == nil || v.round() != nil {
		t.Error("two rounds at once")
	}
	v.Update(overviewMsg{seen: &overview{}, took: 2 * time.Second})
	if v.round() != nil {
		t.Error("no rest after a slow round")
	}
	v.now = time.Now().Add(9 * time.Second)
	if v.round() == nil {
		t.Error("no further round")
	}
}

func TestOutputReader(t *testing.T) {
	page := func(next uint64, data string) pageMsg {
		return pageMsg{page: &skerryv1.ReadExecutionLogsResponse{NextCursor: next, Records: []*skerryv1.LogRecord{{Data: []byte(data)}}}}
	}
	r := &outputReader{}
	r.take(page(10, "one\r\n10 %\r20 %\r\n\xc3"))
	r.take(page(20, "\xa9\ttab\nopen"))
	if got := strings.Join(r.last(80, 10, 0), "|"); got != "one|20 %|\u00e9    tab|open" {
		t.Errorf("lines %q", got)
	}
	if got := strings.Join(r.last(2, 2, 1), "|"); got != "ab|op" {
		t.Errorf("wrapped %q", got)
	}
	r.take(page(20+topBytes, "much\n"))
	r.take(page(30+topBytes, "the end\n")) // read anew from near the end
	if got := strings.Join(r.last(80, 10, 0), "|"); got != "the end" {
		t.Errorf("after it was left behind: %q", got)
	}
}

func TestRunnersShowInstances(t *testing.T) {
	p := runnerPart([]*skerryv1.Runner{{Instances: &skerryv1.RunnerInstances{Live: 3, Max: 64, Stopped: 1}}, {}})
	for i, c := range p.columns {
		if c == (column{"INSTANCES", 2}) && p.rows[0].cells[i].text == "3/64" && p.rows[1].cells[i].text == "-" {
			return
		}
	}
	t.Errorf("no count of instances: %+v", p)
}

func TestTopOpensNoInstanceAsAnExecution(t *testing.T) {
	for holder, want := range map[string]string{"ex_1": "ex_1", "in_1": ""} {
		chips := []*skerryv1.ListDevicesResponse{{Devices: []*skerryv1.Device{{Lease: &skerryv1.DeviceLease{ExecutionId: holder}}}}}
		if got := chipPart(chips, time.Now()).rows[0].execution; got != want {
			t.Errorf("the chip of %s opens %q", holder, got)
		}
	}
}
