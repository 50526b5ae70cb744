package shim

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

const ownScoreFile = "/proc/self/oom_score_adj"

// The kernel kills the process with the highest sum of its score and its size, in thousandths of the
// memory that ran out.
const (
	// aboveDaemon keeps the daemon and the supervisors alive longer than any sandbox.
	aboveDaemon = 200
	// initBytes is more than an instance's init uses. Its commands lead by that much at their own limit.
	initBytes = 32 << 20
)

// scoresFor puts work that has requested its memory after all other work.
func scoresFor(spec *wire.Spec) wire.OOMScores {
	most := wire.DefaultOOMScores
	if !spec.MemoryRequested || spec.Limits.MemoryBytes == 0 {
		return most
	}
	text, _ := os.ReadFile(ownScoreFile) // it counts as 0 if it is unknown
	own, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	base := max(own, 0) + aboveDaemon
	if base > most.Init { // the daemon's own score leaves no range
		return most
	}
	lead := min(max(int(initBytes*1000/spec.Limits.MemoryBytes), 50), most.Command-most.Init)
	return wire.OOMScores{Init: base, Command: base + lead}
}

// raiseScore gives the sandbox's score to what is forked until restore. Raising one's own
// score needs no privilege, nor does undoing that.
func raiseScore(spec *wire.Spec) (restore func()) {
	scores := scoresFor(spec)
	score := scores.Command
	if spec.Serve {
		score = scores.Init
	}
	before, err := os.ReadFile(ownScoreFile)
	if err != nil || os.WriteFile(ownScoreFile, []byte(strconv.Itoa(score)), 0) != nil {
		return func() {}
	}
	return func() { _ = os.WriteFile(ownScoreFile, before, 0) }
}

// lowerScores corrects the processes that containerd has started. After a failure, they keep the highest score.
func lowerScores(spec *wire.Spec, pids ...int) {
	if spec.Launch != wire.LaunchConnect || !spec.MemoryRequested {
		return
	}
	score := strconv.Itoa(scoresFor(spec).Command)
	for _, pid := range pids {
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte(score), 0)
	}
}
