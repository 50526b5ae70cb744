package sandboxes

import (
	"context"
	"crypto/sha256"
	"sync"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxRefusals limits the keys that a listener remembers.
const maxRefusals = 10_000

// refusals lets a client's next attempt continue under the key of a creation that was refused. It so
// finds a sandbox whose outcome was unknown, and replaces the fault in the history. Only creations with
// the same token and metadata count as attempts at one task. The zero value is ready.
type refusals struct {
	mu   sync.Mutex
	keys map[[sha256.Size]byte]string
}

func taskOf(ctx context.Context, req *skerryv1.StartInstanceRequest) [sha256.Size]byte {
	spec, _ := proto.MarshalOptions{Deterministic: true}.Marshal(req.Spec) // the start reports invalid text
	return sha256.Sum256(append(spec, bearer.Of(ctx)...))
}

func (r *refusals) add(ctx context.Context, req *skerryv1.StartInstanceRequest) {
	if len(instancerecord.UserLabels(req.Spec.Labels)) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keys == nil || len(r.keys) >= maxRefusals {
		r.keys = map[[sha256.Size]byte]string{}
	}
	r.keys[taskOf(ctx, req)] = req.IdempotencyKey
}

// take returns "" if there was no earlier attempt, or if the client has its own key.
func (r *refusals) take(ctx context.Context, req *skerryv1.StartInstanceRequest, ownKey bool) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !ownKey || len(r.keys) == 0 {
		return ""
	}
	task := taskOf(ctx, req)
	defer delete(r.keys, task)
	return r.keys[task]
}
