package workspace

import (
	"slices"
	"sync"
)

// Running is the set of executions that have started in a workspace and whose
// results are not committed yet.
type Running struct {
	mu  sync.Mutex
	ids []string
}

// Add must be called before the execution can write.
func (r *Running) Add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, found := slices.BinarySearch(r.ids, id); !found {
		r.ids = slices.Insert(r.ids, at, id)
	}
}

// Remove is called after the execution's last commit.
func (r *Running) Remove(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ids = slices.DeleteFunc(r.ids, func(have string) bool { return have == id })
}

// IDs returns the executions, oldest first.
func (r *Running) IDs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ids)
}
