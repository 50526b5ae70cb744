package ondemand

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	// stall is the wait for one read that can trip a timeout inside the task or in its client.
	stall = 10 * time.Second
	// waitShare divides a task's time into the wait that counts as long.
	waitShare = 20
	// minWait keeps the ordinary first reads of a short task from counting as long. It is a little
	// less than the shortest usual timeout, which is a second.
	minWait = 900 * time.Millisecond
)

// Report is what loading an image on demand has cost a sandbox in a period. The zero value is nothing.
type Report struct {
	Waited time.Duration
	// Waiting is set if a read waits at the time of the report, whatever the period.
	Waiting bool

	period                          time.Duration
	failed, stalled, ended, stopped bool
}

// Examine reads the log of the supervisor in dir, if it has one. A zero to means now.
func Examine(dir string, from, to time.Time) Report {
	log, err := os.Open(filepath.Join(dir, logFile))
	if err != nil {
		return Report{}
	}
	defer log.Close()
	// In this order, an end that the supervisor has not recorded yet is not missed, and a dismissal is no end.
	unrecorded := serverHasEnded(log) && isLocked(log, supervisorLock)
	stopped := serverIsStopped(log)
	data := make([]byte, maxRecords*recordSize)
	_, _ = log.ReadAt(data, 0) // a power loss, which can cut it short, is a fault of its own
	if to.IsZero() {
		to = time.Now()
	}
	r := report(data, from.UnixNano(), to.UnixNano())
	r.ended = r.ended || unrecorded
	r.stopped = r.stopped || stopped
	return r
}

func report(data []byte, from, to int64) Report {
	at := func(i int) (r record) {
		_, _ = binary.Decode(data[i*recordSize:], binary.LittleEndian, &r) // data has all records
		return r
	}
	overlaps := func(r record) bool { return r.First != 0 && r.First <= to && r.Last >= from }
	var waited float64
	if since := at(recordWaiting).First; since != 0 {
		waited = float64(max(to-max(since, from), 0))
	}
	for i := recordWaits; i < maxRecords && at(i).First != 0; i++ {
		if p := at(i); overlaps(p) && p.Last > p.First {
			waited += float64(p.Waited) * float64(min(p.Last, to)-max(p.First, from)) / float64(p.Last-p.First)
		}
	}
	period := time.Duration(to - from)
	return Report{Waited: max(min(time.Duration(waited), period), 0), Waiting: at(recordWaiting).First != 0, period: period,
		failed: overlaps(at(recordFailed)), stalled: overlaps(at(recordStalled)), ended: overlaps(at(recordEnded)), stopped: at(recordStopped).First != 0}
}

// Fault describes the evidence that a read has failed, or returns "".
func (r Report) Fault() string {
	switch {
	case r.ended:
		return "the process that served its image's files has ended on the runner"
	case r.failed:
		return "a file of its image could not be loaded from any runner or registry"
	}
	return ""
}

// LongWait describes a wait that could trip a timeout in the task or in its client, or returns "".
func (r Report) LongWait() string {
	switch {
	case r.stopped:
		return "the process that serves its image's files was suspended on the runner"
	case r.stalled, r.Waited >= max(minWait, r.period/waitShare):
		return fmt.Sprintf("it waited %.1f s of its %.1f s for files of its image", r.Waited.Seconds(), r.period.Seconds())
	}
	return ""
}
