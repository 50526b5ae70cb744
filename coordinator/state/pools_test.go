package state

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func pilotNumber(n int) string { return fmt.Sprintf("p-pilot-%010d", n) }

func createPilots(numbers ...int) *raftlogv1.Command {
	var all []*raftlogv1.CreatePilot
	for i, n := range numbers {
		all = append(all, &raftlogv1.CreatePilot{Pilot: &raftlogv1.Pilot{Name: pilotNumber(n), Pool: "p"},
			Token: &raftlogv1.JoinToken{Id: fmt.Sprint(numbers[0], "-", i), Hash: fmt.Append(nil, n, i), Role: "runner", Expires: at(1e9)}})
	}
	all[0].Others = all[1:]
	return &raftlogv1.Command{Op: &raftlogv1.Command_CreatePilot{CreatePilot: all[0]}}
}

func TestGroupsBeginAndEndTogether(t *testing.T) {
	if single, group := CommandVersion(createPilots(1)), CommandVersion(createPilots(1, 2)); single != 6 || group != 7 {
		t.Errorf("a pilot needs version %d, and a group %d", single, group)
	}
	l := newLog(t)
	spec, _ := proto.Marshal(&skerryv1.PoolSpec{MaxPilots: 4}) // a valid message
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_PutPool{PutPool: &raftlogv1.Pool{Name: "p", Spec: spec}}})
	l.apply(createPilots(1))

	badToken := createPilots(2, 3)
	badToken.GetCreatePilot().Others[0].Token.Hash = nil
	for cmd, want := range map[*raftlogv1.Command]string{createPilots(2, 3, 4, 5): problem.LimitExceeded, createPilots(2, 1): problem.AlreadyExists,
		createPilots(2, 2): problem.AlreadyExists, badToken: problem.InvalidArgument} {
		if got, view := l.apply(cmd).GetFailure().GetReason(), l.s.Read(); got != want || len(view.PilotsOf("p")) != 1 || len(view.JoinTokens()) != 1 {
			t.Fatalf("%v: got %q, want %s; the pilots are %v", cmd, got, want, view.PilotsOf("p"))
		}
	}

	l.apply(createPilots(3, 2, 4))
	restored := New()
	if err := restored.Restore(bytes.NewReader(bytesOf(t, l.s))); err != nil {
		t.Fatal(err)
	}
	l.s = restored
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_EndPilot{EndPilot: &raftlogv1.Pilot{Name: pilotNumber(2), Reason: "FAILED", Message: "why", Gone: true}}})
	sibling := pilotNumber(3) + "|FAILED|it ends with " + pilotNumber(2) + ": why|false"
	for i, want := range []string{"|||false", pilotNumber(3) + "|FAILED|why|true", sibling, sibling} {
		p := l.s.Read().Pilot(pilotNumber(i + 1))
		if got := fmt.Sprintf("%s|%s|%s|%t", p.GetGroup(), p.GetReason(), p.GetMessage(), p.GetGone()); got != want {
			t.Errorf("pilot %d is %s, want %s", i+1, got, want)
		}
	}
}
