package memwatch

import "time"

const (
	// tick is the unit of CPU times in /proc.
	tick = 10 * time.Millisecond
	// growthStep is the least growth that counts as activity.
	growthStep = 1 << 20
	// cleanupBytes is left to the processes of a sandbox that its files have filled, so that they can remove those.
	cleanupBytes = 16 << 20
	// A search for memfds follows the last after searchEvery, plus searchPause for each descriptor that it read.
	searchEvery, searchPause = 250 * time.Millisecond, 200 * time.Microsecond
	// A walk's result expires after walkEvery, plus walkPause times as long as the walk took.
	walkEvery, walkPause = time.Second, 50
	// repeats is how many more walks must confirm an excess that depends on the doubtful part of a total.
	repeats = 3
)

// account follows a sandbox's use from check to check, and chooses the victims.
type account struct {
	limit int64
	proc  *procDir
	files *files

	// processes leaves out init and the victims. dying has the time at which each of those was chosen.
	processes map[identity]process
	dying     map[identity]time.Time
	checked   time.Time
	// nextSearch is when to search for memfds, if a process has run since the last time.
	nextSearch time.Time
	searchDue  bool
	// nextWalk is when the last walk's result expires, if a process has changed since that walk began.
	nextWalk time.Time
	walkDue  bool
	// sizes is the sum of the processes' sizes.
	sizes int64
	// inProcesses is an upper limit of their use, and inFiles is the rest.
	inProcesses, inFiles int64
	// excused is the part of inFiles that the kernel would have refused.
	excused int64
	// outside is what other processes hold for the sandbox.
	outside int64
}

// check returns a process to kill if the sandbox is over its limit. active says that it computes or grows.
func (a *account) check(now time.Time) (victim string, active bool) {
	grown, ran := a.update(now)
	active = grown >= growthStep || ran > 0 && ran >= now.Sub(a.checked)/10
	a.checked, a.searchDue = now, a.searchDue || grown > 0 || ran > 0
	if a.searchDue && now.After(a.nextSearch) {
		a.findMemfds(now)
	}
	before := a.inFiles
	a.inFiles = a.files.used()
	a.excused = max(a.excused-max(before-a.inFiles, 0), 0)
	if a.free() >= 0 {
		return "", active || a.inFiles-before >= growthStep
	}
	largest := a.largest()
	over := a.measure(now, largest)
	mayCleanUp := a.inFiles > a.limit/2 && a.inFiles <= before && a.inProcesses <= cleanupBytes
	if over <= 0 || mayCleanUp {
		return "", active
	}
	a.excused += min(over, max(a.inFiles-before, 0))
	if largest.size > 0 {
		a.dying[largest.identity] = now
	}
	return largest.pid, true
}

// free is a lower limit of the bytes that the sandbox can still take.
func (a *account) free() int64 { return a.limit + a.excused - a.inProcesses - a.inFiles - a.outside }

// update reads the processes. It returns how much they may have grown, and their CPU time since the last check.
func (a *account) update(now time.Time) (grown int64, ran time.Duration) {
	known, dying := a.processes, a.dying
	a.processes, a.dying = make(map[identity]process, len(known)), map[identity]time.Time{}
	var sum int64
	for _, pid := range a.proc.list(".") {
		if pid == "1" {
			continue
		}
		p, alive := a.proc.process(pid, known)
		if !alive || p.size == 0 {
			continue
		}
		if chosen, found := dying[p.identity]; found {
			a.dying[p.identity] = chosen
			continue
		}
		old, found := known[p.identity]
		growth := p.size - old.size
		if found { // a write to a page that it shares is a fault, and leaves its size unchanged
			growth = max(growth, (p.faults-old.faults)*pageSize)
		}
		grown, ran, sum = grown+growth, ran+time.Duration(p.ticks-old.ticks)*tick, sum+p.size
		a.processes[p.identity] = p
	}
	changed := grown > 0 || ran > 0 || sum != a.sizes
	a.inProcesses, a.sizes, a.walkDue = min(a.inProcesses+grown, sum), sum, a.walkDue || changed
	if a.walkDue && now.After(a.nextWalk) {
		a.inProcesses, a.walkDue = sum, changed
	}
	return grown, ran
}

func (a *account) findMemfds(now time.Time) {
	descriptors := a.files.findMemfds(a.proc, a.processes)
	a.nextSearch, a.searchDue = now.Add(searchEvery+time.Duration(descriptors)*searchPause), false
}

func (a *account) largest() (largest process) {
	for _, p := range a.processes {
		if p.size > largest.size {
			largest = p
		}
	}
	return largest
}

// measure returns the bytes by which the sandbox is over its limit for certain.
func (a *account) measure(now time.Time, largest process) int64 {
	a.findMemfds(now)
	a.inFiles = a.files.used()
	a.excused = min(a.excused, a.inFiles)
	// The largest process may have moved memory into the files since it was read.
	before := largest.anonymous
	a.proc.readSizes(&largest)
	if over := min(before, largest.anonymous) + a.inFiles - a.limit - a.excused; over > 0 { // the walk would only delay the kill
		return over
	}
	began := time.Now()
	sum := sumShares(a.proc, a.files, a.processes)
	a.inProcesses, a.nextWalk = max(sum.seen, sum.certain), now.Add(walkEvery+walkPause*time.Since(began))
	if a.free() < 0 && len(a.files.memfds) > 0 { // one may have been closed during the walk
		a.findMemfds(now)
	}
	a.inFiles = min(a.inFiles, a.files.used())
	allowed := a.free() + a.inProcesses
	for left := repeats; left > 0 && sum.certain > allowed && sum.certain-sum.doubtful <= allowed; left-- {
		sum = sumShares(a.proc, a.files, a.processes)
	}
	return sum.certain - allowed
}
