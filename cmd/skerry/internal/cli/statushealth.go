package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/cmd/skerry/internal/personal"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// provisionerSilence is the time after which the coordinator, too, counts a provisioner as gone.
const provisionerSilence = 30 * time.Second

func isHalted(p personal.Process) bool { return p.PID == 0 || p.Suspended }

// provisioner returns the zero value unless this is a personal cluster on Slurm.
func (s *statusReport) provisioner() personal.Process {
	for _, p := range s.Processes {
		if p.Name == "provisioner" {
			return p
		}
	}
	return personal.Process{}
}

// unmanaged reports whether no provisioner works for a pool.
func (s *statusReport) unmanaged(pool *skerryv1.Pool) bool {
	p := s.provisioner()
	return p.Name != "" && isHalted(p) || s.now.Sub(pool.ProvisionerSeen.AsTime()) > provisionerSilence
}

// outdated reports whether a pool's jobs may have changed without the coordinator's knowledge.
func (s *statusReport) outdated(pool *skerryv1.Pool) bool {
	return s.unmanaged(pool) || strings.HasPrefix(pool.Problem.GetReason(), "SCHEDULER_")
}

// datedPools returns the pools with outdated job states in the past tense.
func (s *statusReport) datedPools() (dated []*skerryv1.Pool) {
	for _, pool := range s.pools {
		pool = proto.CloneOf(pool)
		for _, p := range slices.Concat(pool.Pilots, pool.Ended) {
			if p.Job.GetState() != "" && s.outdated(pool) {
				p.Job.State = "was " + p.Job.State
			}
		}
		dated = append(dated, pool)
	}
	return dated
}

// dateWaits does the same to the reasons of waiting work.
func (s *statusReport) dateWaits() {
	for _, pool := range s.pools {
		if !s.outdated(pool) {
			continue
		}
		for i, item := range s.Work.Waiting {
			if before, job, ok := strings.Cut(item.WaitingFor, "pool "+pool.Spec.GetName()+": job "); ok {
				s.Work.Waiting[i].WaitingFor = fmt.Sprintf("%spool %s: job %s", before, pool.Spec.GetName(), strings.Replace(job, " is ", " was ", 1))
			}
		}
	}
}

// needsQueue reports whether Slurm's own list adds to the table of pilots.
func (s *statusReport) needsQueue() bool {
	queue := s.provisioner().Queue
	if queue == nil || queue.Problem != "" {
		return false
	}
	if len(s.pools) == 0 || slices.ContainsFunc(s.pools, s.outdated) {
		return true
	}
	known := map[string]string{}
	for _, pool := range s.pools {
		for _, p := range pool.Pilots {
			if p.Job.GetId() != "" {
				known[p.Job.Id] = cmp.Or(p.Job.State, "RUNNING") // a pilot's start clears the state
			}
		}
	}
	return len(known) != len(queue.Jobs) || slices.ContainsFunc(queue.Jobs, func(job personal.QueuedJob) bool { return known[job.ID] != job.State })
}

func (s *statusReport) queueRows() [][]string {
	rows := [][]string{{"SLURM JOB", "STATE NOW", "PILOT", "NODE", "REASON"}}
	if s.needsQueue() {
		for _, job := range s.provisioner().Queue.Jobs {
			rows = append(rows, []string{job.ID, job.State, job.Pilot, display.OrDash(job.Node), display.OrDash(job.Reason)})
		}
	}
	return rows
}

func (s *statusReport) processRows() [][]string {
	rows := [][]string{{"PROCESS", "STATE", "HOST", "PID", "LOG"}}
	for _, p := range s.Processes {
		row := []string{p.Name, "running", p.Host, fmt.Sprint(p.PID), p.Log}
		switch {
		case p.PID == 0:
			row = []string{p.Name, "stopped", "-", "-", p.Log}
		case p.Suspended:
			row[1] = "suspended"
		case s.isSilent(p.Name):
			row[1] = "unreachable"
		}
		rows = append(rows, row)
	}
	return rows
}

// isSilent reports whether a personal cluster's daemon is known not to respond.
func (s *statusReport) isSilent(name string) bool {
	switch name {
	case "coordinator":
		return s.unreachable
	case "provisioner":
		return len(s.pools) > 0 && !slices.ContainsFunc(s.pools, func(pool *skerryv1.Pool) bool { return !s.unmanaged(pool) })
	}
	return s.Work != nil && slices.Contains(s.Work.UnreachableRunners, name) ||
		slices.ContainsFunc(s.runners, func(r *skerryv1.Runner) bool { return r.Name == name && r.State != skerryv1.RunnerUp })
}

// problems returns what the tables do not show.
func (s *statusReport) problems() []string {
	all := s.runnerProblems()
	for _, p := range s.Processes {
		if p.Space != nil && p.Space.Problem != "" {
			all = append(all, p.Space.Problem+".")
		}
	}
	for _, pool := range s.pools {
		if s.unmanaged(pool) {
			all = append(all, fmt.Sprintf("The provisioner of pool %s does not report, so no pilot is started or retired, and job states can be out of date.", pool.Spec.GetName()))
		}
		if s.Processes != nil && strings.Contains(pool.Problem.GetMessage(), "network.without_namespaces") {
			all = append(all, fmt.Sprintf("The nodes of pool %s forbid network namespaces. Run skerry up --without-net-namespaces with deny-sockets or host.", pool.Spec.GetName()))
		}
	}
	switch queue := s.provisioner().Queue; {
	case queue == nil:
	case queue.Problem != "":
		all = append(all, "The present state of the Slurm jobs is unknown: "+queue.Problem)
	case len(queue.Jobs) > 0 && (s.unreachable || slices.ContainsFunc(s.Processes, isHalted)):
		all = append(all, "These jobs can run until their time limit, and are charged to you. Run skerry up to use them, or skerry down to end them.")
	}
	return all
}

func (s *statusReport) runnerProblems() (all []string) {
	for _, r := range s.runners {
		if why := cmp.Or(r.LaunchProblem, r.Damage); why != "" {
			all = append(all, fmt.Sprintf("Runner %s: %s.", r.Name, display.WithUnits(why)))
		} else if r.StorageOnly && r.State != skerryv1.RunnerUp {
			all = append(all, fmt.Sprintf("Storage runner %s is not connected, so its workspaces cannot move to or from pilots.", r.Name))
		}
	}
	if len(all) > shownWork {
		return append(all[:shownWork], fmt.Sprintf("%d more runners have problems; see skerry runner list.", len(all)-shownWork))
	}
	return all
}

// notes returns the lines below the tables.
func (s *statusReport) notes() (lines []string) {
	if s.needsQueue() && len(s.provisioner().Queue.Jobs) == 0 {
		lines = append(lines, "Slurm has no running or queued job of this cluster.")
	}
	lines = append(lines, s.Problems...)
	for _, p := range s.Processes {
		if p.Space != nil && p.Space.Problem == "" {
			lines = append(lines, p.Space.String()+".")
		}
	}
	if s.Work == nil {
		lines = append(lines, "Running and waiting work is unknown, because the coordinator has not listed it.")
	}
	return lines
}
