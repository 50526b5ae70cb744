package task

import (
	"context"
	"sync"
)

// KeyLock is a set of locks by name; names cost nothing while nobody holds them.
type KeyLock struct {
	mu   sync.Mutex
	held map[string]*heldKey
}

type heldKey struct {
	// Full while somebody has the lock.
	sem chan struct{}
	// Holder and waiters; guarded by keyLock.mu.
	users int
}

// Lock waits for the lock of key or for ctx's end.
func (k *KeyLock) Lock(ctx context.Context, key string) (unlock func(), err error) {
	k.mu.Lock()
	if k.held == nil {
		k.held = make(map[string]*heldKey)
	}
	h := k.held[key]
	if h == nil {
		h = &heldKey{sem: make(chan struct{}, 1)}
		k.held[key] = h
	}
	h.users++
	k.mu.Unlock()

	select {
	case h.sem <- struct{}{}:
		return func() { <-h.sem; k.leave(key, h) }, nil
	case <-ctx.Done():
		k.leave(key, h)
		return nil, ctx.Err()
	}
}

func (k *KeyLock) leave(key string, h *heldKey) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if h.users--; h.users == 0 {
		delete(k.held, key)
	}
}

// Len counts the keys that are held.
func (k *KeyLock) Len() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.held)
}
