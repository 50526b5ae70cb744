package coordinator

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// outage is longer than a visitSite's grace for runners.
const outage = 20 * time.Second

func (s *visitSite) trap(runner, method string, trap linkTrap) {
	s.lock.Lock()
	defer s.lock.Unlock()
	s.host(runner).traps[method] = trap
}

func TestAWaitingCommandOutlastsAnOutageOfItsOnlyRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startVisitSite(t, 1, 1)
		ann, bob := s.space("ann", "a", true, false), s.space("bob", "d", true, false)
		s.do(bob, &lineOp{chips: 2, named: true, length: 10 * time.Second})
		s.pending.Wait()
		s.do(ann, &lineOp{chips: 2, rack: "y", length: time.Second})
		s.pending.Wait()
		s.host("d").kill()
		time.Sleep(outage)
		s.host("d").start()
		s.checkEnd()
	})
}

// The runner that has the last commit fails after the move is recorded, and before it has handed that over.
func TestI11AVisitWaitsForTheRunnerThatItLeaves(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startVisitSite(t, 1, 1)
		ann := s.space("ann", "a", true, false)
		s.do(ann, &lineOp{chips: 1, rack: "y", length: 3 * time.Second})
		time.Sleep(time.Second)
		s.do(ann, &lineOp{chips: 1, rack: "x", length: time.Second})
		s.pending.Wait()
		s.trap("a", "PullReplica", linkTrap{length: time.Millisecond}) // so that the replica stays behind
		for view := s.leader().state.Read; view().WorkspaceNamed("ann", "a").GetRunner() == "d"; {
			time.Sleep(time.Millisecond)
		}
		s.cutOffFor("d", outage)
		s.checkEnd()
	})
}

// A new leader cannot know of a command that only an unreachable home holds.
func TestI6AWriteFollowsACommandThatAnUnreachableHomeHolds(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startVisitSite(t, 1, 1)
		ann := s.space("ann", "a", true, false)
		s.do(ann, &lineOp{chips: 1, length: 3 * time.Second})
		time.Sleep(time.Second)
		s.do(ann, &lineOp{chips: 1, length: time.Second})
		s.pending.Wait()
		s.host("a").kill()
		leader := s.leader()
		leader.kill()
		leader.start()
		time.Sleep(outage)
		s.do(ann, &lineOp{write: true})
		s.pending.Wait()
		s.host("a").start()
		s.checkEnd()
	})
}

func TestARunnerCannotHoldACommandForAnothersWorkspace(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := startVisitSite(t, 1, 1)
		ann := s.space("ann", "a", true, false)
		genuine := s.do(ann, &lineOp{chips: 1, rack: "y", length: 3 * time.Second})
		s.pending.Wait()

		c, forged := s.host("c"), &lineOp{line: "forged", space: ann, chips: 1}
		c.kill()
		s.lock.Lock()
		s.ops[forged.line] = forged
		req := &skerryv1.RunShellRequest{Command: forged.line}
		original := s.host("a").journal[genuine.id]
		x := c.newRecord("", "ann", original.held.GetWorkspace(), req)
		x.held, x.request = proto.CloneOf(original.held), proto.CloneOf(original.request)
		x.held.Id, x.held.Pilot, x.request.GetShell().Command = x.record.GetId(), "", forged.line
		s.lock.Unlock()
		c.start()
		s.checkEnd()

		s.lock.Lock()
		defer s.lock.Unlock()
		if forged.ranOn != "" || !strings.Contains(x.record.GetVerdict().GetDetail(), "not the home of its workspace") {
			t.Errorf("the command ran on %q, and has the record {%v}", forged.ranOn, x.record)
		}
	})
}

// A command at the home makes a move fail, and ends during the pause before the next attempt.
// A leader that plans without end in that pause stops the virtual clock, so this test then times out.
func TestTheLeaderRestsAfterAFailedMove(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const moveWaits, pause = time.Second, time.Second
		s := startVisitSite(t, 1, 1)
		ann := s.space("ann", "a", true, true)
		first := s.do(ann, &lineOp{chips: 1, rack: "y", length: time.Second})
		s.do(ann, &lineOp{chips: 1, rack: "y", length: time.Second})
		time.Sleep(largeCopy - time.Second) // virtual time: the next command must begin during the copy
		s.do(ann, &lineOp{concurrent: true, length: time.Second + moveWaits + pause/2})
		s.lock.Lock()
		s.await(t.Context(), time.Minute, func() bool { return s.adoptions > 0 })
		s.lock.Unlock()
		if took, want := time.Since(first.sent), largeCopy+moveWaits+pause; took < want || took > want+time.Second {
			t.Errorf("the workspace arrived after %s, want about %s", took, want)
		}
		s.checkEnd()
	})
}
