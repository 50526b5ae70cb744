package imagefiles

import (
	"cmp"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// checkEvery is how often a read that waits looks at its caller and for a new daemon.
const checkEvery = ondemand.DaemonTimeout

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

	supervisor ondemand.Supervisor
	// incompleteAt is when the supervisor last said that the image is not unpacked, or nil.
	incompleteAt atomic.Pointer[time.Time]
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
	if at := c.incompleteAt.Load(); at != nil && time.Since(*at) < checkEvery { // a question would slow each read down
		return errNotUnpacked
	}
	answer, fd := c.supervisor.File(c.index.Attributes(id).Layer, c.index.Path(id))
	if answer == ondemand.WrongImage {
		return errUnavailable
	}
	if answer == ondemand.Incomplete {
		c.incompleteAt.Store(new(time.Now()))
	}
	if fd < 0 {
		return errNotUnpacked
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Size != part.Size {
		return errNotUnpacked
	}
	if n, _ := unix.Pread(fd, to, part.Offset); n != len(to) {
		return errNotUnpacked
	}
	return nil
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
	request := ondemand.Request{Image: c.spec.Image, Agent: c.spec.Agent, Family: c.spec.Family, Range: part}.Encode()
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
	return c.supervisor.Connect()
}
