//go:build long

package devices

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Daemons are killed while gangs wait, copy, start, write and end.
func TestI2CompetingGangsSurviveRandomRestarts(t *testing.T) {
	const rounds, lines = 25, 5
	a, random := newGangCluster(t, ", reserve_after: 1s"), rand.New(rand.NewPCG(1, 2))
	runners := []string{"one", "two", "three"}
	agents := map[string]*devtest.Client{}
	for _, name := range runners {
		agents[name], _ = a.Agent("of-" + name)
	}
	for range rounds {
		started := map[string]*skerryv1.Execution{}
		for _, name := range runners {
			options := gangOf(2+random.Uint32N(2), random.Uint32N(3))
			options.Runner = name
			started[name] = agents[name].Start(t, fmt.Sprintf("for i in $(seq %d); do echo $i; sleep 0.03; done; echo x >> runs", lines), options)
		}
		time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond) // chooses the moment, and waits for nothing
		victim := a.Head
		if i := random.IntN(len(runners) + 1); i < len(runners) {
			victim = a.Nodes[runners[i]]
		}
		victim.Kill()
		victim.Start()
		for name, e := range started {
			a.Eventually("the gang ends", func() bool {
				res, err := agents[name].Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: e.Id}))
				if err == nil {
					e = res.Msg.Execution
				}
				return skerryv1.Terminal(e.State)
			})
			var want strings.Builder
			for i := range int(e.Command.Nodes) * lines {
				fmt.Fprintf(&want, "[rank %d] %d\n", i/lines, i%lines+1)
			}
			if e.State != "completed" || sortedLines(e.Stdout.GetText()) != want.String() {
				t.Fatalf("%v", e)
			}
		}
		for _, name := range runners {
			awaitFreeChips(a, name, 2)
		}
	}
	for name, c := range agents {
		c.WantOutput(t, "wc -l < runs", &skerryv1.RunOptions{Runner: name}, fmt.Sprintln(rounds))
	}
}
