package state

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// KeepCluster makes s, which was read from a saved snapshot, fit for the cluster
// whose present state is from: what the cluster is, its name, coordinators,
// authority, certificates and version of commands, is taken from there, so that
// its members still know each other; and no runner's number is given again. When
// the snapshot is of the same cluster, runners and workspaces are kept, too. From
// now on it is of the given lineage.
func (s *State) KeepCluster(from Reader, lineage string) error {
	txn := s.db.Load().Txn(true)
	defer txn.Abort()
	p := processor{Reader: Reader{txn: txn}, memory: s.memory}
	header, present := p.cluster(), from.Cluster()
	same := header.GetClusterId() == present.GetClusterId()
	header.Lineage = descend(lineage, header, present)
	header.ClusterId = present.GetClusterId()
	header.LastDeletion = present.GetLastDeletion()
	header.CommandVersion = present.GetCommandVersion()
	header.NextRunnerNumber = max(header.GetNextRunnerNumber(), present.GetNextRunnerNumber())
	p.putCluster(proto.CloneOf(header))
	for _, t := range tables {
		if t.keep == always || t.keep == inSameCluster && same {
			if err := p.keepTable(from, t.name); err != nil {
				return err
			}
		}
	}
	if same {
		if err := p.keepPlaces(from); err != nil {
			return err
		}
		p.keepRunnerTokens(from)
	} else {
		p.reopenImageNames()
		p.keepJoinedRunners(from)
	}
	p.keepDeletions(from, same)
	txn.Commit()
	return nil
}

// keepTable replaces the rows of a table with the present ones.
func (p processor) keepTable(from Reader, table string) error {
	if _, err := p.txn.DeleteAll(table, indexID); err != nil {
		return fmt.Errorf("drop %s of the snapshot: %w", table, err)
	}
	for row := range rows[any](from.txn.Get(table, indexID)) {
		p.put(table, row)
	}
	return nil
}

// keepRunnerTokens replaces the snapshot's runner tokens with the present ones. Like
// certificates, they belong to the runners, which are kept.
func (p processor) keepRunnerTokens(from Reader) {
	for _, token := range p.Tokens() {
		if token.GetRole() == skerryv1.RoleRunner {
			p.remove(tableTokens, token)
		}
	}
	for _, token := range from.Tokens() {
		if token.GetRole() == skerryv1.RoleRunner {
			p.put(tableTokens, token)
		}
	}
}

// keepJoinedRunners keeps the runners whose data belongs to the present cluster, because they refuse any other
// number. Each takes the place of the snapshot's runners with its name or number.
func (p processor) keepJoinedRunners(from Reader) {
	joined := slices.DeleteFunc(from.Runners(), func(r *raftlogv1.Runner) bool { return r.GetStoreId() == "" })
	for i, r := range joined {
		if old := p.Runner(r.GetName()); old != nil {
			joined[i] = proto.CloneOf(r)
			joined[i].StoreId = old.GetStoreId() // the next check then finds what the runner lacks
			p.remove(tableRunners, old)
		}
	}
	for _, r := range joined {
		if old := p.RunnerByNumber(r.GetNumber()); old != nil {
			p.removeRunner(&raftlogv1.Command{Time: r.GetChanged()}, &raftlogv1.RemoveRunner{Name: old.GetName(), Force: true})
		}
		p.put(tableRunners, r)
	}
}

// KeepTokens adds to a restored state the admin's token with an id, and the tokens of the present runners.
func (s *State) KeepTokens(from Reader, admin string) {
	txn := s.db.Load().Txn(true)
	defer txn.Abort()
	p := processor{Reader: Reader{txn: txn}, memory: s.memory}
	for _, token := range from.Tokens() {
		if token.GetId() != admin && token.GetRole() != skerryv1.RoleRunner {
			continue
		}
		token = proto.CloneOf(token)
		token.Parent, token.Depth = "", 0
		p.put(tableTokens, token)
		if agent := proto.CloneOf(from.Agent(token.GetSubject())); token.GetId() == admin && agent != nil && p.Agent(agent.GetName()) == nil {
			agent.Parent, agent.DefaultRunner = "", ""
			p.put(tableAgents, agent)
		}
	}
	txn.Commit()
}

// maxFormer bounds the clusters that a state remembers to go on with.
const maxFormer = 8

// descend is the lineage of a state that is read from a snapshot: a text of its
// own, and the clusters that it has been the state of, the latest first.
func descend(lineage string, saved, present *raftlogv1.SnapshotHeader) string {
	former := formerOf(present)
	if saved.GetClusterId() != present.GetClusterId() {
		former = append([]string{saved.GetClusterId()}, formerOf(saved)...)
	}
	return strings.Join(append([]string{lineage}, former[:min(len(former), maxFormer)]...), " ")
}

func formerOf(h *raftlogv1.SnapshotHeader) []string {
	if words := strings.Fields(h.GetLineage()); len(words) > 1 {
		return words[1:]
	}
	return nil
}

// FormerClusters are the ids of clusters whose state this one goes on with, as a
// snapshot of theirs was restored here.
func (r Reader) FormerClusters() []string { return formerOf(r.Cluster()) }

// keepPlaces takes over which runners there are and where each workspace lies,
// since files don't move back with the state: a workspace would be
// looked for where it is fenced, or not be known at all.
func (p processor) keepPlaces(from Reader) error {
	for _, r := range from.Runners() {
		if old := p.Runner(r.GetName()); old != nil {
			p.remove(tableRunners, old) // it may have had another number
		}
		p.put(tableRunners, r)
	}
	saved := all[raftlogv1.Workspace](p.txn, tableWorkspaces, indexID)
	if err := p.keepTable(from, tableWorkspaces); err != nil {
		return err
	}
	known := make(map[string]bool, len(saved))
	for _, w := range saved {
		known[w.GetId()] = true
		now := p.Workspace(w.GetId())
		if p.foundAgain(from, now) && !w.GetLost() && now.GetEpoch() == w.GetEpoch() || now == nil && !from.deletedSince(w) && p.WorkspaceOf(w.GetAgent(), w.GetRunner()) == nil {
			p.put(tableWorkspaces, w)
		}
	}
	for _, w := range all[raftlogv1.Workspace](from.txn, tableWorkspaces, indexID) {
		id, err := ids.Parse(ids.Workspace, w.GetId())
		if !known[w.GetId()] && err == nil && p.foundAgain(from, w) && p.Runner(w.GetRunner()).GetNumber() == id.Runner() {
			w = proto.CloneOf(w)
			w.Lost = false
			p.put(tableWorkspaces, w)
		}
	}
	for _, agent := range from.Agents() {
		p.keepAgent(from, agent)
	}
	return nil
}

// foundAgain reports whether a workspace was lost with a runner that was removed
// since the snapshot, and is known again by it.
func (p processor) foundAgain(from Reader, w *raftlogv1.Workspace) bool {
	return w.GetLost() && from.Runner(w.GetRunner()) == nil && p.Runner(w.GetRunner()) != nil
}

// keepAgent keeps the runner that an agent uses, and one that has come since, with
// those above it, where it has workspaces. Its tokens are those of the snapshot.
func (p processor) keepAgent(from Reader, agent *raftlogv1.Agent) {
	known := p.Agent(agent.GetName())
	switch {
	case known == nil && len(from.WorkspacesOfAgent(agent.GetName())) > 0:
		for a := agent; a != nil && p.Agent(a.GetName()) == nil; a = from.Agent(a.GetParent()) {
			p.put(tableAgents, a)
		}
	case known != nil && known.GetDefaultRunner() != agent.GetDefaultRunner():
		known = proto.CloneOf(known)
		known.DefaultRunner = agent.GetDefaultRunner()
		p.put(tableAgents, known)
	}
}
