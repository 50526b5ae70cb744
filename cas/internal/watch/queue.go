package watch

import (
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Key identifies an inode in events. A collision only causes an extra report.
type Key uint64

// Tag is a shorter Key, for callers that keep one per file. Zero means unknown.
type Tag uint32

// backend is a notification interface of the kernel.
type backend interface {
	// cover prepares for watching inodes on the file system of dir.
	cover(dir int) error
	// add watches name in dir, or dir itself if name is empty. It follows no symlink.
	add(dir int, name string) (Key, error)
	remove(Key)
	// parse reports the inode of each event, and whether it was only renamed. It
	// returns false if events were lost.
	parse(events []byte, changed func(k Key, renamed bool)) bool
}

const (
	// batchDelay lets the kernel merge events between background reads.
	batchDelay = 10 * time.Millisecond
	// maxReads ends a drain that cannot keep up with the writers.
	maxReads = 256
)

// Queue is one kernel event queue, shared by many trees.
type Queue struct {
	backend  backend
	fd, stop int
	limit    int // of watched inodes
	reader   sync.WaitGroup
	// removing keeps a watch from being removed while another group adds it.
	removing sync.RWMutex

	mu     sync.Mutex
	first  map[Key]*Group
	others map[Key][]*Group // for the few inodes in several groups
	losses uint64
	buf    [64 << 10]byte
}

// newQueue takes ownership of fd.
func newQueue(b backend, fd, limit int) (*Queue, error) {
	stop, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	q := &Queue{backend: b, fd: fd, stop: stop, limit: limit, first: map[Key]*Group{}, others: map[Key][]*Group{}}
	q.reader.Go(q.read)
	return q, nil
}

// Close ends all watches. The queue's trees must not be used afterwards.
func (q *Queue) Close() error {
	_, err := unix.Write(q.stop, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	q.reader.Wait()
	return errors.Join(err, unix.Close(q.stop), unix.Close(q.fd))
}

// Pause blocks all use of the queue until resume is called. Tests overflow it this way.
func (q *Queue) Pause() (resume func()) {
	q.mu.Lock()
	return q.mu.Unlock
}

// read only prevents overflow: trees drain the queue before they report. It avoids
// the runtime's poller, which would wake for every event.
func (q *Queue) read() {
	fds := []unix.PollFd{{Fd: int32(q.stop), Events: unix.POLLIN}, {Fd: int32(q.fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(fds, -1); err == nil && fds[0].Revents != 0 {
			return
		}
		q.mu.Lock()
		q.drain()
		q.mu.Unlock()
		time.Sleep(batchDelay)
	}
}

// drain handles all events queued so far. The caller holds mu.
func (q *Queue) drain() {
	for range maxReads {
		n, err := unix.Read(q.fd, q.buf[:])
		switch {
		case errors.Is(err, unix.EAGAIN):
			return
		case errors.Is(err, unix.EINTR):
		case err != nil || !q.backend.parse(q.buf[:n], q.changed):
			q.losses++
		case n < len(q.buf)/2: // another event would have fitted
			return
		}
	}
	q.losses++
}

func (q *Queue) changed(k Key, renamed bool) {
	if g := q.first[k]; g != nil {
		g.report(k, renamed)
		for _, g := range q.others[k] {
			g.report(k, renamed)
		}
	}
}

func (q *Queue) join(k Key, g *Group) {
	switch first := q.first[k]; {
	case first == nil:
		q.first[k] = g
	case first == g || slices.Contains(q.others[k], g):
		return
	default:
		q.others[k] = append(q.others[k], g)
	}
	g.keys = append(g.keys, k)
}

func (q *Queue) leave(k Key, g *Group) {
	others := q.others[k]
	if len(others) == 0 {
		delete(q.first, k)
		q.backend.remove(k)
		return
	}
	last := len(others) - 1
	if q.first[k] == g {
		q.first[k] = others[last]
	} else {
		others[slices.Index(others, g)] = others[last]
	}
	if q.others[k] = slices.Delete(others, last, last+1); last == 0 {
		delete(q.others, k)
	}
}
