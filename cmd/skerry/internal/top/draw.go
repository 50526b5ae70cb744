package top

import (
	"fmt"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Styles; the terminal gets of them what it has, and no colours with NO_COLOR.
const (
	styleBold    = "\x1b[1m"
	styleChosen  = "\x1b[7m"
	styleNotable = "\x1b[33m"
	styleAlarm   = "\x1b[31m"
	styleEnd     = "\x1b[m"
)

func styled(style, text string) string {
	if style == "" {
		return text
	}
	return style + text + styleEnd
}

// View implements tea.Model.
func (v *topView) View() tea.View {
	var lines []string
	if v.width > 0 && v.height > 0 {
		if v.reader != nil {
			lines = v.drawOutput()
		} else {
			lines = v.drawTables()
		}
	}
	out := tea.NewView(strings.Join(lines[:min(len(lines), v.height)], "\n"))
	out.AltScreen = true
	return out
}

// status is the first line: what is wrong, else what there is.
func (v *topView) status() string {
	switch {
	case v.fail != "" && v.seen != nil && v.reader == nil:
		return styled(styleAlarm, display.Fit(fmt.Sprintf("as of %s ago: %s", elapsed(v.now.Sub(v.seen.at)).text, v.fail), v.width))
	case v.fail != "":
		return styled(styleAlarm, display.Fit(v.fail, v.width))
	case v.seen == nil:
		return "loading..."
	}
	up, running, queued, slots := 0, uint32(0), uint32(0), uint32(0)
	for _, r := range v.seen.runners {
		if r.State == skerryv1.RunnerUp {
			up++
		}
		running, queued, slots = running+r.Running, queued+r.Queued, slots+r.Slots
	}
	return display.Fit(fmt.Sprintf("%s  %d of %d runners up, %d of %d slots in use, %d queued", v.now.Local().Format("15:04:05"), up, len(v.seen.runners), running, slots, queued), v.width)
}

// footer is the last line: a question, the filter, what became of a key, or the keys.
func (v *topView) footer(keys string) string {
	switch {
	case v.asking != "":
		return styled(styleBold, display.Fit("cancel "+v.asking+"? y or n", v.width))
	case v.typing:
		return display.Fit("/"+v.filter+"_  (enter applies, esc clears)", v.width)
	case v.note != "":
		return display.Fit(v.note, v.width)
	case v.filter != "" && v.reader == nil:
		keys = "filter: " + v.filter + "  " + keys
	}
	return display.Fit(keys, v.width)
}

// leastRows is what a table that is not chosen gets where there is room for all:
// title, header and two rows.
const leastRows = 4

// drawTables shows all tables on a tall terminal, else the chosen one.
func (v *topView) drawTables() []string {
	lines := []string{v.status()}
	room := v.height - 2
	heights := v.heights(room)
	for i := range v.parts {
		if heights[i] > 0 {
			lines = append(lines, v.drawTable(i, heights[i])...)
		}
	}
	for len(lines) < v.height-1 {
		lines = append(lines, "")
	}
	return append(lines, v.footer("q quit  tab table  enter output  x cancel  / filter  s r sort"))
}

// heights shares the rows out: what the others need, up to a fair share, and the
// rest to the chosen table.
func (v *topView) heights(room int) (out [4]int) {
	if room < len(v.parts)*leastRows+leastRows {
		out[v.at] = room
		return out
	}
	left := room
	for i := range v.parts {
		if i != v.at {
			out[i] = min(len(v.parts[i].rows)+2, max(room/len(v.parts), leastRows))
			left -= out[i]
		}
	}
	out[v.at] = left
	return out
}

func (v *topView) drawTable(at, height int) []string {
	t := &v.parts[at]
	title := fmt.Sprintf("%d %s (%d)", at+1, t.name, len(t.rows))
	if t.missing != "" {
		title += ": " + t.missing
	}
	style := ""
	if at == v.at {
		title, style = "> "+title, styleBold
	}
	lines := []string{styled(style, display.Fit(title, v.width))}
	columns := t.fitting(v.width)
	lines = append(lines, display.Fit(t.header(columns), v.width))
	rows, chosen := max(height-len(lines), 0), t.index()
	from := max(min(chosen-rows/2, len(t.rows)-rows), 0)
	for i := from; i < min(from+rows, len(t.rows)); i++ {
		lines = append(lines, t.draw(i, columns, v.width, at == v.at && i == chosen))
	}
	return lines[:min(height, len(lines))]
}

// place is a column that is shown, and how wide.
type place struct{ column, width int }

// fitting leaves spare columns out until the rest has room; the last column
// takes what is left.
func (t *table) fitting(width int) []place {
	const leastLast = 12
	var all []place
	for i := range t.columns {
		w := ansi.StringWidth(t.title(i))
		for _, r := range t.rows {
			w = max(w, ansi.StringWidth(r.cells[i].text))
		}
		all = append(all, place{i, min(w, 40)})
	}
	for {
		need := 2
		for i, p := range all {
			if i == len(all)-1 {
				p.width = min(p.width, leastLast)
			}
			need += p.width + 2
		}
		worst := slices.MaxFunc(all, func(a, b place) int { return t.columns[a.column].spare - t.columns[b.column].spare })
		if need <= width+2 || t.columns[worst.column].spare == 0 {
			all[len(all)-1].width = max(width, leastLast)
			return all
		}
		all = slices.DeleteFunc(all, func(p place) bool { return p == worst })
	}
}

// title of a column, with a mark where it is sorted by.
func (t *table) title(i int) string {
	switch {
	case t.by != i+1:
		return t.columns[i].title
	case t.reverse:
		return t.columns[i].title + " v"
	}
	return t.columns[i].title + " ^"
}

func (t *table) header(columns []place) string {
	out := "  "
	for _, p := range columns {
		out += pad(t.title(p.column), p.width) + "  "
	}
	return strings.TrimRight(out, " ")
}

func (t *table) draw(at int, columns []place, width int, chosen bool) string {
	r, out, style := t.rows[at], "  ", ""
	if chosen {
		out = "> "
	}
	for _, p := range columns {
		out += pad(r.cells[p.column].text, p.width) + "  "
	}
	switch r.tone {
	case notable:
		style = styleNotable
	case alarming:
		style = styleAlarm
	}
	if chosen {
		style += styleChosen
	}
	return styled(style, display.Fit(strings.TrimRight(out, " "), width))
}

func pad(text string, width int) string {
	text = display.Fit(text, width)
	return text + strings.Repeat(" ", max(width-ansi.StringWidth(text), 0))
}

// outputFrame is how many lines the output has around it.
const outputFrame = 4

// runnersOf names an execution's runner, or the runner and state of each rank.
func runnersOf(e *skerryv1.Execution) string {
	if len(e.Ranks) < 2 {
		return e.Runner
	}
	var ranks []string
	for _, r := range e.Ranks {
		ranks = append(ranks, fmt.Sprintf("%s (rank %d %s)", display.OrDash(r.Runner), r.Rank, r.State))
	}
	return strings.Join(ranks, ", ")
}

// drawOutput shows an execution and the end of its output.
func (v *topView) drawOutput() []string {
	e := v.reader.execution
	head := v.reader.id + "  loading..."
	if e != nil {
		head = strings.Join([]string{e.Id, e.State, display.VerdictText(e), e.Agent, "on " + runnersOf(e)}, "  ")
	}
	lines := []string{styled(styleBold, display.Fit(display.OneLine(head), v.width)), display.Fit(display.OneLine(display.CommandStart(e.GetCommand(), 500)), v.width)}
	if v.fail != "" {
		lines[0] = v.status()
	}
	rows := max(v.height-outputFrame, 1)
	lines = append(lines, v.reader.last(v.width, rows, v.skip)...)
	for len(lines) < v.height-2 {
		lines = append(lines, "")
	}
	hint := "recent output; for all of it: skerry exec logs " + v.reader.id
	if e.GetInteractive() && !v.reader.end {
		hint = "to send input: skerry exec attach " + v.reader.id
	}
	return append(lines, display.Fit(hint, v.width), v.footer("q quit  esc back  arrows scroll  x cancel"))
}
