package replay

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"skerry.internal/internal/api/chain"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func titles(c *skerryv1.Chain) (text string) {
	for _, step := range c.Steps {
		text += fmt.Sprintf("%s %s: %s\n", step.Kind, chain.Title(step, 99), strings.TrimSpace(chain.Files(step.Files, 9)+" "+step.Unrepeatable))
	}
	return text
}

func TestWhatAChainLeavesOutOrCannotRepeat(t *testing.T) {
	s := newService(t)
	write := func(name string) func(dir) { return func(d dir) { d.write(name, d.derive(name, "in")) } }
	for name, test := range map[string]struct {
		history         func(*lab)
		steps, computed string
	}{
		"deleted output": {func(l *lab) {
			l.run("first", write("out/x"))
			l.upload("in", "1")
			l.run("rm -r out", func(d dir) { d.must(os.RemoveAll(d.path + "/out")) })
			l.run("ls", func(dir) {})
		}, "source upload: in\ndelete rm -r out: out/x\n", ""},
		"undone": {func(l *lab) {
			l.run("kept", write("x"))
			l.run("undone", write("y"))
			_, err := l.w.Restore(l.Context(), l.snapshots[0], "")
			l.must(err)
		}, "command kept: x\n", "x"},
		"stopped": {func(l *lab) {
			l.records[l.run("train", write("x"))].Verdict = &skerryv1.Verdict{Kind: "timed_out"}
		}, "command train: x it was stopped (timed_out), and that moment cannot be repeated\n", "x"},
		"stdin": {func(l *lab) {
			l.records[l.run("cat > x", write("x"))].Command.StdinBytes = 3
		}, "command cat > x: x it read standard input, which was not recorded\n", "x"},
		"still running": {func(l *lab) {
			l.start("train", 0, nil)
			write("checkpoint")(l.dir)
			l.commit("checkpoint:")
		}, "command train: checkpoint it was still running when the last step started\n", "checkpoint"},
		"upload beside a job": {func(l *lab) {
			_, end := l.start("train", 0, nil)
			write("log")(l.dir)
			l.upload("in", "1")
			end()
		}, "command train: log\nsource upload: in\n", "log"},
		"fork": {func(l *lab) {
			write("x")(l.dir)
			l.commit("fork:parent")
		}, "unknown files of the parent workspace: x the history of a fork does not reach the parent's sources\n", ""},
		"tools and secrets": {func(l *lab) {
			l.run("init", func(d dir) { write(".git/HEAD")(d); write(".git/config")(d); write(".env")(d); write("z")(d) })
		}, "command init: z, .git/\n", "z, .git/"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, s, 0)
			test.history(l)
			l.chosen = l.run("plot", write("figure"))
			_, c, r := l.declare("figure")
			if got, computed := titles(c), chain.Files(r.ComputedInputs, 9); got != test.steps+"command plot: figure\n" || computed != test.computed {
				t.Errorf("steps:\n%scomputed inputs: %s", got, computed)
			}
		})
	}
}
