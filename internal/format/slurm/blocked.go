package slurm

import (
	"fmt"
	"regexp"

	"skerry.internal/internal/format/batch"
)

// Reasons why a queued job does not start until somebody acts.
const (
	JobHeld       = "JOB_HELD"
	PartitionDown = "PARTITION_DOWN"
)

// obstacles match a job's state and reason, which is a word of job_state_reason.c or a
// description. The first match counts. Limits per user, account or group are missing,
// because the end of other jobs can cure them.
var obstacles = []struct {
	pattern        *regexp.Regexp
	reason, remedy string
}{
	{regexp.MustCompile(`PartitionTimeLimit|Max\w+MinutesPerJob|MaxWallDurationPerJob`), batch.JobBlocked, "lower the pool's time_limit" + restart},
	{regexp.MustCompile(`Partition(NodeLimit|Config)|BadConstraints|MaxMemPerLimit|(QOS|Assoc)Max\w+Per(Job|Node)|QOSMin`), batch.JobBlocked,
		"fit the pool's time_limit, cpus, memory, gres and max_nodes to the partition and QOS," + restart}, // PartitionConfig can be any of them
	{regexp.MustCompile(`Invalid(Account|QOS)|(Account|QOS)NotAllowed|permitted.to.use.this.partition`), batch.JobBlocked, "correct the pool's partition, account or qos" + restart},
	{regexp.MustCompile(`DependencyNeverSatisfied|RESV_DEL_HOLD|Reservation(Deleted|Invalid|.\S+.(was.deleted|is.invalid))`), batch.JobBlocked, "correct the pool's sbatch_options" + restart},
	{regexp.MustCompile(`Grp(CPU|Mem|Memory|Node|GRES|Billing)Minutes|GrpWall|QOSUsageThreshold`), batch.JobBlocked, "ask Slurm's admin for more time, or use another account or qos"},
	{regexp.MustCompile(`Partition(Down|Inactive)`), PartitionDown, "ask Slurm's admin, or use another partition"},
	{regexp.MustCompile(`JobHeldAdmin`), JobHeld, "ask Slurm's admin to release it, or replace it with scancel"},
	{regexp.MustCompile(`JobHeld|JobHoldMaxRequeue|REQUEUE_HOLD|SPECIAL_EXIT|requeued.(held|in.held|in.special)`), JobHeld, "release it with scontrol release, or replace it with scancel"},
}

const restart = " and restart the provisioner"

// Obstacle returns why waiting will not start the job, or nil.
func (j Job) Obstacle() *batch.Error {
	for _, o := range obstacles {
		if j.Queued() && o.pattern.MatchString(j.State+" "+j.Reason) {
			return &batch.Error{Reason: o.reason, Message: fmt.Sprintf("job %s cannot start (%s); %s", j.ID, j.Reason, o.remedy)}
		}
	}
	return nil
}
