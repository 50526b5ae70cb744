package envmgr

import (
	"context"
	"sync"
)

// DigestOf identifies the state of a set of environments. It is the same on every
// runner, and empty for none.
func DigestOf(all []Portable) (string, error) {
	if len(all) == 0 {
		return "", nil
	}
	var facts []any
	for _, p := range all {
		facts = append(facts, p.Environment.ID, p.Environment.Head)
		for _, r := range p.Revisions {
			facts = append(facts, r.ID, r.Pinned)
		}
	}
	return hashOf(facts)
}

// Digest returns the DigestOf an agent's own environments. The result is cached.
func (s *Service) Digest(ctx context.Context, agent string) (string, error) {
	r := s.records
	r.mu.Lock()
	defer r.mu.Unlock()
	if digest, ok := r.digests[agent]; ok {
		return digest, nil
	}
	all, err := s.portable(ctx, agent, "")
	if err != nil {
		return "", err
	}
	digest, err := DigestOf(all)
	if err == nil {
		r.digests[agent] = digest
	}
	return digest, err
}

// digestingRecords drops an agent's cached digest after each write to its records.
type digestingRecords struct {
	Records
	notify func(agent string) // may be nil

	mu      sync.Mutex
	digests map[string]string
}

func (r *digestingRecords) changed(agent string) {
	r.mu.Lock()
	delete(r.digests, agent)
	r.mu.Unlock()
	if r.notify != nil {
		r.notify(agent)
	}
}

// Save implements Records.
func (r *digestingRecords) Save(ctx context.Context, env *Environment, revisions ...*Revision) error {
	if env != nil {
		defer r.changed(env.Agent)
	} else if len(revisions) > 0 {
		defer r.changed(revisions[0].Agent)
	}
	return r.Records.Save(ctx, env, revisions...)
}

// Delete implements Records.
func (r *digestingRecords) Delete(ctx context.Context, id string) error {
	if env, err := r.Environment(ctx, id); err == nil {
		defer r.changed(env.Agent)
	}
	return r.Records.Delete(ctx, id)
}

// DeleteRevisions implements Records.
func (r *digestingRecords) DeleteRevisions(ctx context.Context, ids []string) error {
	for _, id := range ids {
		if rev, err := r.Revision(ctx, id); err == nil {
			defer r.changed(rev.Agent)
		}
	}
	return r.Records.DeleteRevisions(ctx, ids)
}
