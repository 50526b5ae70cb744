package loan

import (
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"skerry.internal/cas"
)

const (
	// The cache takes the runner's memory divided by cacheShare, within these limits.
	cacheShare, minCache, maxCache = 48, 16 << 20, 384 << 20
	// cacheIdle is how long it outlasts its last use.
	cacheIdle = 10 * time.Second
)

// object is a verified chunk, or a parsed chunk list.
type object struct {
	data   []byte
	chunks []chunk
}

type chunk struct {
	digest       cas.Digest
	offset, size int64
}

func (c chunk) ref() cas.Ref { return cas.Ref{Kind: cas.KindBlob, Digest: c.digest, Size: c.size} }

func openObject(kind cas.Kind, content []byte) (o object, _ error) {
	if kind == cas.KindBlob {
		return object{data: content}, nil
	}
	refs, err := cas.References(kind, content)
	var offset int64
	for _, r := range refs {
		o.chunks = append(o.chunks, chunk{r.Digest, offset, r.Size})
		offset += r.Size
	}
	return o, err
}

func (o object) bytes() int {
	const overhead, chunkBytes = 200, 48
	return overhead + cap(o.data) + cap(o.chunks)*chunkBytes
}

// key has the kind, because a file can have the bytes of a chunk list.
type key struct {
	kind   cas.Kind
	digest cas.Digest
}

func keyOf(r cas.Ref) key { return key{r.Kind, r.Digest} }

// Cache has the objects that were used last, because the kernel reads a chunk in several parts, and
// sandboxes start together. The zero value is ready, and safe for concurrent use.
type Cache struct {
	// Memory is that of the runner, in bytes.
	Memory int64

	mu      sync.Mutex
	objects *simplelru.LRU[key, object]
	bytes   int
	idle    *time.Timer
}

func (c *Cache) get(r cas.Ref) (object, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.use().Get(keyOf(r))
}

func (c *Cache) put(r cas.Ref, o object) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.use().Remove(keyOf(r))
	c.objects.Add(keyOf(r), o)
	c.bytes += o.bytes()
	for int64(c.bytes) > min(max(c.Memory/cacheShare, minCache), maxCache) {
		c.objects.RemoveOldest()
	}
}

// use needs mu.
func (c *Cache) use() *simplelru.LRU[key, object] {
	if c.objects == nil {
		c.objects, _ = simplelru.NewLRU(math.MaxInt, func(_ key, old object) { c.bytes -= old.bytes() }) // the size is positive
		c.idle = time.AfterFunc(cacheIdle, c.clear)
	}
	c.idle.Reset(cacheIdle)
	return c.objects
}

func (c *Cache) clear() {
	c.mu.Lock()
	large := c.bytes > minCache
	c.objects.Purge()
	c.mu.Unlock()
	if large {
		debug.FreeOSMemory() // an idle daemon would keep it for minutes
	}
}
