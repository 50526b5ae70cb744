package top

import (
	"cmp"
	"slices"
	"time"

	tea "charm.land/bubbletea/v2"

	"skerry.internal/cmd/skerry/internal/display"
)

// topView is what skerry top shows and how it answers to keys. It makes at most
// one round of calls at a time and a second.
type topView struct {
	calls         topCalls
	width, height int
	now           time.Time

	busy bool
	next time.Time // when the next round may begin
	seen *overview
	fail string // why the last round gave nothing; empty: it did
	note string // what became of the last key, shown for a while
	told int    // seconds that note is shown yet

	parts  [4]table
	at     int // the part that keys are for
	filter string
	typing bool // the keys go to the filter
	asking string
	reader *outputReader
	skip   int // rows of the reader's output below the screen
}

// table is how one part is shown.
type table struct {
	part
	rows    []row // filtered and sorted
	chosen  string
	by      int // column to sort by, from 1
	reverse bool
}

// topCalls are made beside the view; each gives a message to it.
type topCalls struct {
	overview func() tea.Msg
	output   func(*outputReader) tea.Msg
	cancel   func(id string) tea.Msg
}

type (
	clockMsg    time.Time
	overviewMsg struct {
		seen *overview
		err  error
		took time.Duration
	}
	cancelMsg struct {
		id  string
		err error
	}
)

func newTopView(calls topCalls) *topView {
	v := &topView{calls: calls}
	v.arrange()
	return v
}

func clock() tea.Cmd {
	return tea.Tick(time.Second, func(t time.Time) tea.Msg { return clockMsg(t) })
}

// Init implements tea.Model.
func (v *topView) Init() tea.Cmd { return func() tea.Msg { return clockMsg(time.Now()) } }

// Update implements tea.Model.
func (v *topView) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		v.width, v.height = msg.Width, msg.Height
	case clockMsg:
		v.now = time.Time(msg)
		if v.told--; v.told <= 0 {
			v.note = ""
		}
		v.arrange()
		return v, tea.Batch(clock(), v.round())
	case overviewMsg:
		v.busy = false
		v.next = time.Now().Add(restAfter(msg.took))
		if v.failed(msg.err) {
			return v, nil
		}
		v.seen = msg.seen
		v.arrange()
	case pageMsg:
		v.busy = false
		if msg.reader == v.reader && !v.failed(msg.err) {
			v.reader.take(msg)
		}
	case cancelMsg:
		v.tell(msg.id + " is being cancelled")
		if msg.err != nil {
			v.tell(display.Message(msg.err))
		}
	case tea.KeyPressMsg:
		return v, v.press(msg)
	}
	return v, nil
}

func (v *topView) tell(text string) { v.note, v.told = display.OneLine(text), 8 }

// restAfter keeps what a round costs to a part of the time.
func restAfter(took time.Duration) time.Duration { return min(4*took, 30*time.Second) }

func (v *topView) failed(err error) bool {
	v.fail = ""
	if err != nil {
		v.fail = display.OneLine(display.Message(err))
	}
	return err != nil
}

// round begins the next calls, unless those before go on.
func (v *topView) round() tea.Cmd {
	if v.busy || (v.reader != nil && v.reader.end) || (v.reader == nil && v.now.Before(v.next)) {
		return nil
	}
	v.busy = true
	if reader := v.reader; reader != nil {
		return func() tea.Msg { return v.calls.output(reader) }
	}
	return v.calls.overview
}

// arrange makes the tables anew; what was chosen stays chosen.
func (v *topView) arrange() {
	seen := cmp.Or(v.seen, &overview{})
	for i, p := range seen.parts(v.now) {
		t := &v.parts[i]
		before := t.index()
		t.part = p
		t.rows = p.sorted(v.filter, t.by-1, t.reverse)
		if t.index() < 0 && len(t.rows) > 0 {
			t.chosen = t.rows[min(max(before, 0), len(t.rows)-1)].key
		}
	}
}

// index of the chosen row; -1: there is none.
func (t *table) index() int {
	return slices.IndexFunc(t.rows, func(r row) bool { return r.key == t.chosen })
}

func (t *table) move(by int) {
	if len(t.rows) > 0 {
		t.chosen = t.rows[min(max(t.index()+by, 0), len(t.rows)-1)].key
	}
}

// press answers to a key.
func (v *topView) press(key tea.KeyPressMsg) tea.Cmd {
	name := key.String()
	if name == "ctrl+c" {
		return tea.Quit
	}
	v.note = ""
	switch {
	case v.asking != "":
		id := v.asking
		if v.asking = ""; name == "y" {
			return func() tea.Msg { return v.calls.cancel(id) }
		}
		v.tell("not cancelled")
	case v.typing:
		v.typeFilter(name, key.Text)
	case name == "q":
		return tea.Quit
	case name == "ctrl+z":
		return tea.Suspend
	case v.reader != nil:
		v.pressInOutput(name)
	default:
		if v.pressInTable(name); v.reader != nil {
			return v.round()
		}
	}
	return nil
}

func (v *topView) typeFilter(name, text string) {
	switch name {
	case "enter":
		v.typing = false
	case "esc":
		v.typing, v.filter = false, ""
	case "backspace":
		if r := []rune(v.filter); len(r) > 0 {
			v.filter = string(r[:len(r)-1])
		}
	default:
		v.filter += display.OneLine(text)
	}
	v.arrange()
}

func (v *topView) pressInTable(name string) {
	t := &v.parts[v.at]
	switch name {
	case "tab", "right", "l":
		v.at = (v.at + 1) % len(v.parts)
	case "shift+tab", "left", "h":
		v.at = (v.at + len(v.parts) - 1) % len(v.parts)
	case "1", "2", "3", "4":
		v.at = int(name[0] - '1')
	case "s":
		t.by = (t.by + 1) % (len(t.columns) + 1)
	case "r":
		t.reverse = !t.reverse
	case "/":
		v.typing = true
	case "esc":
		v.filter = ""
	case "enter", "x":
		v.open(t, name == "x")
	default:
		t.move(steps(name, v.height))
	}
	v.arrange()
}

// open follows the output of the chosen row's execution, or asks whether to end it.
func (v *topView) open(t *table, cancel bool) {
	i := t.index()
	switch {
	case i < 0 || t.rows[i].execution == "":
		v.tell("no execution is selected")
	case cancel:
		v.asking = t.rows[i].execution
	default:
		v.reader, v.skip, v.fail = &outputReader{id: t.rows[i].execution}, 0, ""
	}
}

func (v *topView) pressInOutput(name string) {
	switch name {
	case "esc", "left", "h", "backspace":
		v.reader, v.fail, v.next = nil, "", time.Time{}
	case "x":
		if v.reader.end {
			v.tell("the execution has ended")
			return
		}
		v.asking = v.reader.id
	default:
		rows := v.height - outputFrame
		most := len(v.reader.last(max(v.width, 1), 1<<30, 0)) - rows
		v.skip = max(min(v.skip-steps(name, v.height), most), 0)
	}
}

// steps is how far a key moves downwards.
func steps(name string, height int) int {
	switch name {
	case "down", "j":
		return 1
	case "up", "k":
		return -1
	case "pgdown", "space", "ctrl+f":
		return max(height/2, 1)
	case "pgup", "ctrl+b":
		return -max(height/2, 1)
	case "end", "G":
		return 1 << 20
	case "home", "g":
		return -(1 << 20)
	}
	return 0
}
