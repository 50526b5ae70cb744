package state

import (
	"google.golang.org/protobuf/proto"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// RecordBytes is what a record takes beside its content, about: its places in
// tables and indexes.
const RecordBytes = 300

// An image's name is also the key of several indexes, here and in the leader's memory. Each byte beyond usualNameBytes
// therefore counts nameCopies times more. The others do not, so that a family can have 100,000 names of a usual length.
const usualNameBytes, nameCopies = 128, 8

// ImageNameBytes is what a name counts in FamilyBytes.
func ImageNameBytes(n *raftlogv1.ImageName) int {
	return proto.Size(n) + RecordBytes + nameCopies*max(len(n.GetName())-usualNameBytes, 0)
}

// FamilyBytes adds up what the state keeps of an agent and all below it that they make at will: tokens, timers, inboxes,
// transfers, artifacts, tools' records and image names, in bytes. It looks at each record. Apply never reads it.
func (r Reader) FamilyBytes(agent string) int {
	sum := weigh(r.TokensOf(agent)) + weigh(r.TimersOf(agent)) + weigh(r.Entries(agent, 0, -1)) + weigh(r.TransfersOfAgent(agent)) + weigh(r.ArtifactsBy(agent))
	sum += weigh(all[raftlogv1.Record](r.txn, tableRecords, indexAgent, agent))
	for _, n := range r.imageNamesOf(agent) {
		if n.GetImageId() != "" { // the leader limits the records of deleted names
			sum += ImageNameBytes(n)
		}
	}
	for _, child := range r.Children(agent) {
		sum += weigh([]*raftlogv1.Agent{child}) + r.FamilyBytes(child.GetName())
	}
	return sum
}

// FamilyArtifacts counts the artifacts with versions that an agent and all below it
// declared, and adds up the bytes of these versions.
func (r Reader) FamilyArtifacts(agent string) (artifacts int, bytes uint64) {
	seen := make(map[string]bool)
	for _, a := range append(r.Descendants(agent), r.Agent(agent)) {
		for _, v := range r.ArtifactsBy(a.GetName()) {
			if v.GetAsRecipe() == nil {
				seen[v.GetArtifact()] = true
			}
			bytes += v.GetSize()
		}
	}
	return len(seen), bytes
}

// Root is the agent above an agent that has none above itself.
func (r Reader) Root(agent string) string {
	for parent := r.Agent(agent).GetParent(); parent != ""; parent = r.Agent(agent).GetParent() {
		agent = parent
	}
	return agent
}

func weigh[T proto.Message](records []T) (sum int) {
	for _, record := range records {
		sum += proto.Size(record) + RecordBytes
	}
	return sum
}
