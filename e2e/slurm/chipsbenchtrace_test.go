//go:build bench

package slurm

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var traceLength = flag.Duration("trace-length", time.Minute, "how long the trace's work fills all chips")

// backfillConf runs both of Slurm's schedulers as often as they can run.
const backfillConf = `
SchedulerType=sched/backfill
SchedulerParameters=batch_sched_delay=0,sched_interval=1,sched_min_interval=0,bf_interval=1,bf_resolution=1,bf_window=120,bf_continue
PriorityType=priority/basic
PreemptType=preempt/none
PreemptMode=OFF
TaskProlog=/bin/true`

type traceKind int

const (
	traceCommand traceKind = iota
	traceHoldNPU
	traceMainNPU
)

// traceJob is one submission. Its chips are those of each node.
type traceJob struct {
	kind            traceKind
	chips, nodes    uint32
	arrival, length time.Duration
}

// limitMinutes is proportional to the length, because Slurm's backfill knows only whole minutes.
func (j traceJob) limitMinutes() uint32 { return uint32(math.Ceil(j.length.Seconds() / 2)) }

// newTrace returns jobs that fill all chips for the given time, and arrive in its first half.
func newTrace(seed uint64, length time.Duration) (jobs []traceJob) {
	random := rand.New(rand.NewPCG(seed, 1))
	for work := time.Duration(0); work < allChips*length; {
		j := traceJob{chips: 1 + random.Uint32N(chipsPerRunner), nodes: 1, arrival: work / allChips / 2,
			length: 4*time.Second + time.Duration(random.Int64N(int64(8*time.Second)))}
		switch random.IntN(10) {
		case 0:
			j.kind = traceHoldNPU
		case 1:
			j.kind = traceMainNPU
		case 2, 3:
			j.nodes = 2
		}
		jobs = append(jobs, j)
		work += time.Duration(j.chips*j.nodes) * j.length
	}
	return jobs
}

// traceResult has the figures of one system.
type traceResult struct {
	// finish is the time to the end of the last job, and waiting the time in which any job waited.
	finish, waiting time.Duration
	// busy is the share of chip time that commands used while any job waited.
	busy float64
}

// replayTrace calls run at each job's arrival. run returns the job's output once it has ended.
func replayTrace(t *testing.T, jobs []traceJob, run func(n int, j traceJob) string) (r traceResult) {
	ran := make([][]timeSpan, len(jobs))
	waits := make([]timeSpan, len(jobs))
	began := time.Now().Round(0) // the commands' times have no monotonic part
	concurrently(t, len(jobs), func(n int) {
		arrival := began.Add(jobs[n].arrival)
		time.Sleep(time.Until(arrival))
		ran[n] = spansOf(t, run(n, jobs[n]), jobs[n].nodes)
		waits[n] = timeSpan{arrival, slices.MinFunc(ran[n], byStart).from}
	})
	waits = unionOf(waits)
	for _, wait := range waits {
		r.waiting += wait.length()
	}
	var used time.Duration
	for n, spans := range ran {
		for _, span := range spans {
			r.finish = max(r.finish, span.to.Sub(began))
			used += time.Duration(jobs[n].chips) * overlapOf(span, waits)
		}
	}
	r.busy = used.Seconds() / (allChips * r.waiting.Seconds())
	return r
}

func byStart(a, b timeSpan) int { return a.from.Compare(b.from) }

// unionOf merges the spans that overlap.
func unionOf(spans []timeSpan) (union []timeSpan) {
	for _, s := range slices.SortedFunc(slices.Values(spans), byStart) {
		last := len(union) - 1
		if last < 0 || s.from.After(union[last].to) {
			union = append(union, s)
		} else if s.to.After(union[last].to) {
			union[last].to = s.to
		}
	}
	return union
}

// overlapOf returns how much of s is inside the disjoint spans of union.
func overlapOf(s timeSpan, union []timeSpan) (sum time.Duration) {
	for _, u := range union {
		from := max(u.from.Sub(s.from), 0)
		to := min(u.to.Sub(s.from), s.length())
		sum += max(to-from, 0)
	}
	return sum
}

func measureTrace(t *testing.T) {
	jobs := newTrace(*chipsSeed, *traceLength)
	var skerry, slurm traceResult
	t.Run("skerry", func(t *testing.T) {
		a := newChipCluster(t, chipRunners)
		tokens := agentsWithFiles(a, len(jobs))
		skerry = replayTrace(t, jobs, func(n int, j traceJob) string { return runOnSkerry(a.Machines(t, tokens[n]), j) })
		t.Logf("%d jobs: %v (target: at least 90%% busy)", len(jobs), skerry)
	})
	t.Run("slurm", func(t *testing.T) {
		c, _ := newNodeCluster(t, chipRunners, backfillConf)
		slurm = replayTrace(t, jobs, func(n int, j traceJob) string { return runOnSlurm(c, n, j) })
		t.Logf("%d jobs: %v", len(jobs), slurm)
	})
	if skerry.finish > 0 && slurm.finish > 0 {
		t.Logf("Skerry's finish is %.2f times Slurm's (target: at most 1)", skerry.finish.Seconds()/slurm.finish.Seconds())
	}
}

func (r traceResult) String() string {
	return fmt.Sprintf("finished after %.1f s; chips were %.1f%% busy in the %.1f s in which work waited", r.finish.Seconds(), 100*r.busy, r.waiting.Seconds())
}

// runOnSlurm reads the job's output from a FIFO, so that no client polls the controller.
func runOnSlurm(c *cluster, n int, j traceJob) string {
	script := fmt.Sprintf("%s/job%d", c.home, n)
	c.write(script, "#!/bin/sh\n"+stampedSleep(j.length)+" >"+script+".out\n")
	program := script
	if j.nodes > 1 {
		program = "--wrap='srun " + script + "'"
	}
	// The shell keeps the FIFO open for writing too, so the end of one node's script does not end the input.
	return c.run(fmt.Sprintf("mkfifo %[1]s.out; exec 3<>%[1]s.out; sbatch --quiet --output=/dev/null --nodes=%[2]d --gres=npu:%[3]d --time=%[4]d %[5]s; timeout %[6]d head -n %[2]d <&3",
		script, j.nodes, j.chips, j.limitMinutes(), program, int(10*traceLength.Seconds())))
}

func runOnSkerry(m devtest.Machines, j traceJob) string {
	t, c := m.T, m.Client()
	script := stampedSleep(j.length)
	timeout := 60 * j.limitMinutes()
	switch j.kind {
	case traceHoldNPU:
		instance := awaitInstance(m, &skerryv1.InstanceSpec{TimeoutS: timeout, Npu: j.chips})
		output := outputOf(t, c, c.Start(t, script, &skerryv1.RunOptions{Instance: instance.Id}).Id)
		devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: instance.Id})
		return output
	case traceMainNPU:
		main := &skerryv1.MainProcess{Cmd: []string{"sh", "-c", script}, Npu: j.chips}
		instance := awaitInstance(m, &skerryv1.InstanceSpec{TimeoutS: timeout, Main: main})
		return outputOf(t, c, instance.MainExecution)
	}
	options := &skerryv1.RunOptions{Npu: j.chips, TimeoutS: timeout}
	if j.nodes > 1 {
		options.Nodes, options.Network = j.nodes, "fabric"
	}
	return outputOf(t, c, c.Start(t, script, options).Id)
}

// awaitInstance repeats a start until the instance has started. Each call waits for up to 30 s.
func awaitInstance(m devtest.Machines, spec *skerryv1.InstanceSpec) (instance *skerryv1.Instance) {
	req := &skerryv1.StartInstanceRequest{Spec: spec, IdempotencyKey: "trace"}
	m.D.Eventually("the instance starts", func() bool {
		res, err := m.API().StartInstance(m.T.Context(), connect.NewRequest(req))
		if problem.Of(err).GetRetryable() {
			return false
		}
		if err != nil {
			m.T.Fatal(err)
		}
		instance = res.Msg.Instance
		return instance.State != skerryv1.InstanceStarting
	})
	return instance
}
