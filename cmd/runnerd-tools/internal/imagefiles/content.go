package imagefiles

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

// checkEvery is how often a read that waits looks at its caller and for a new daemon.
const checkEvery = 100 * time.Millisecond

// maxAsking limits a sandbox's reads at the daemon. It is twice the kernel's limit on reading ahead.
const maxAsking = 64

var (
	errUnavailable = errors.New("the file cannot be loaded")
	errNotUnpacked = errors.New("the unpacked layers lack the file")
	errAbandoned   = errors.New("nobody waits for the read")
)

// content reads the files of an index: from the unpacked layers once they exist, and otherwise from the daemon.
type content struct {
	spec  *ondemand.Spec
	index *ondemand.Index
	log   *ondemand.Log
	// idle has connections to the daemon.
	idle chan int
	// asking has an element for each read that is at the daemon, or pauses before it tries again.
	asking chan struct{}

	mu sync.Mutex
	// settled is set once outcome and unpacked are.
	settled  bool
	outcome  ondemand.Outcome
	unpacked layer.Files
}

func newContent(spec *ondemand.Spec, index *ondemand.Index, log *ondemand.Log) *content {
	return &content{spec: spec, index: index, log: log, idle: make(chan int, 4), asking: make(chan struct{}, maxAsking)}
}

// read fills to. It waits for a daemon that is down, until giveUp returns true.
func (c *content) read(to []byte, id ondemand.ID, offset int64, giveUp func() bool) error {
	a := c.index.Attributes(id)
	part := ondemand.Range{Content: c.index.Files.At(a.File), File: a.File, Offset: offset, Length: int64(len(to))}
	err := c.readUnpacked(to, id, part)
	if errors.Is(err, errNotUnpacked) {
		err = c.ask(to, id, part, giveUp)
	}
	if errors.Is(err, errUnavailable) {
		c.log.Fail()
	}
	return err
}

func (c *content) readUnpacked(to []byte, id ondemand.ID, part ondemand.Range) error {
	if !c.settle() {
		return errNotUnpacked
	}
	if c.outcome.Wrong {
		return errUnavailable
	}
	if err := c.unpacked.ReadAt(to, int(c.index.Attributes(id).Layer), c.index.Path(id), part.Size, part.Offset); err != nil {
		return errNotUnpacked // an ordinary user cannot open all unpacked files, and a cleaner can delete them
	}
	return nil
}

// settle reports whether the daemon has unpacked the image.
func (c *content) settle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.settled {
		c.outcome, c.settled = ondemand.ReadOutcome(c.spec.Dir)
		c.unpacked, _ = layer.OpenFiles(c.outcome.Layers) // without them, the daemon serves its store
	}
	return c.settled
}

func (c *content) ask(to []byte, id ondemand.ID, part ondemand.Range, giveUp func() bool) error {
	c.log.Begin()
	defer c.log.End()
	began := time.Now()
	wanted := func() bool {
		c.log.StillWaiting(began)
		return !giveUp()
	}
	if !c.awaitTurn(wanted) {
		return errAbandoned
	}
	defer func() { <-c.asking }()
	request := ondemand.Request{Image: c.spec.Image, Agent: c.spec.Agent, Range: part}.Encode()
	for {
		err := c.exchange(request, to, wanted)
		if err == nil || errors.Is(err, errUnavailable) {
			return err
		}
		if !wanted() {
			return errAbandoned
		}
		time.Sleep(checkEvery)
		if err := c.readUnpacked(to, id, part); !errors.Is(err, errNotUnpacked) {
			return err
		}
	}
}

// awaitTurn adds an element to asking, unless the read is no longer wanted.
func (c *content) awaitTurn(wanted func() bool) bool {
	for {
		select {
		case c.asking <- struct{}{}:
			return true
		case <-time.After(checkEvery):
			if !wanted() {
				return false
			}
		}
	}
}

// exchange uses blocking calls, because the runtime's poller would add a switch of threads to each read.
func (c *content) exchange(request, to []byte, wanted func() bool) error {
	conn, err := c.connect()
	if err != nil {
		return err
	}
	err = unix.Sendto(conn, request, unix.MSG_NOSIGNAL, nil)
	if err == nil {
		err = receive(conn, to, wanted)
	}
	if err == nil {
		select {
		case c.idle <- conn:
			return nil
		default:
		}
	}
	_ = unix.Close(conn)
	return err
}

func receive(conn int, to []byte, wanted func() bool) error {
	var status [1]byte
	for got := 0; got <= len(to); {
		n, err := unix.Readv(conn, [][]byte{status[min(got, 1):], to[max(got-1, 0):]})
		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
			if !wanted() {
				return errAbandoned
			}
		case n <= 0:
			return cmp.Or(err, io.ErrUnexpectedEOF)
		case status[0] != ondemand.Served:
			return errUnavailable
		default:
			got += n
		}
	}
	return nil
}

func (c *content) connect() (int, error) {
	select {
	case conn := <-c.idle:
		return conn, nil
	default:
	}
	dir, err := unix.Open(c.spec.Daemon, unix.O_PATH|unix.O_CLOEXEC, 0) // its path may be too long for an address
	if err != nil {
		return 0, err
	}
	defer unix.Close(dir)
	conn, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	limit := unix.NsecToTimeval(int64(checkEvery))
	err = errors.Join(unix.SetsockoptTimeval(conn, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &limit), unix.SetsockoptTimeval(conn, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &limit))
	if err == nil {
		err = unix.Connect(conn, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir, ondemand.SocketFile)})
	}
	if err != nil {
		_ = unix.Close(conn)
	}
	return conn, err
}
