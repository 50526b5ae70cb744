package slurm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"skerry.internal/internal/format/batch"
)

func TestParseJobID(t *testing.T) {
	for out, want := range map[string]string{"12\n": "12", "67108870;east\n": "67108870", "2 hours left on account\n13\r\n": "13", "": "", "Submitted\n": ""} {
		got, err := parseJobID(out)
		if e, _ := errors.AsType[*batch.Error](err); got != want || (want == "") != (e != nil && e.Uncertain) {
			t.Errorf("%q: got %q, %v", out, got, err)
		}
	}
}

const queue = `CLUSTER: east
7|PENDING||a-pilot-1|ReqNodeNotAvail, UnavailableNodes:n[1-2]
8|RUNNING|n3|a-pilot-2|None
9|REVOKED||a-pilot-3|None
10_[1-4]|PENDING||two
lines|Priority
11+0|TIMEOUT|n[4-5]|other|TimeLimit
`

func TestParseJobs(t *testing.T) {
	want := []Job{{"7", "a-pilot-1", "PENDING", "ReqNodeNotAvail, UnavailableNodes:n[1-2]", ""}, {"8", "a-pilot-2", "RUNNING", "", "n3"}, {"11+0", "other", "TIMEOUT", "TimeLimit", "n[4-5]"}}
	if got, err := parseJobs(queue); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := parseJobs("JOBID PARTITION NAME\n7 main a-pilot-1\n"); err == nil {
		t.Errorf("another format gives %v", got)
	}
}

func TestParseTime(t *testing.T) {
	for text, want := range map[string]string{"30": "30m0s", "090": "1h30m0s", "1:30": "1m30s", "59:58\n": "59m58s", "4:00:00": "4h0m0s", "2-12": "60h0m0s", "1-0:30": "24h30m0s",
		"1-01:02:03": "25h2m3s", "4h": "4h0m0s", "UNLIMITED": "", "INVALID": "", "-1": "", "": ""} {
		if got, err := ParseTime(text); (err != nil) != (want == "") || err == nil && got.String() != want {
			t.Errorf("%q: got %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestClassify(t *testing.T) {
	const failed = "sbatch: error: Batch job submission failed: "
	const policy = failed + "Job violates accounting/QOS policy (job submit limit, user's size and/or time limits)"
	for stderr, want := range map[string]string{
		failed + "Invalid account or account/partition combination specified": "INVALID_ACCOUNT false",
		failed + "Invalid qos specification":                                  "INVALID_QOS false",
		failed + "Invalid generic resource (gres) specification":              "INVALID_RESOURCES false",
		"sbatch: error: QOSMaxSubmitJobPerUserLimit\n" + policy:               "QUEUE_FULL false",
		"sbatch: error: QOSMaxWallDurationPerJobLimit\n" + policy:             "POLICY_LIMIT false",
		failed + "Unable to contact slurm controller (connect failure)":       "SCHEDULER_DOWN false",
		failed + "Unable to contact slurm controller (receive failure)":       "SCHEDULER_DOWN true",
		failed + "Socket timed out on send/recv operation":                    "SCHEDULER_TIMEOUT true",
		"sbatch: error: ask the help desk":                                    "SCHEDULER_ERROR false",
	} {
		if e := classify(stderr); fmt.Sprint(e.Reason, " ", e.Uncertain) != want {
			t.Errorf("%s: got %+v, want %s", stderr, *e, want)
		}
	}
}

func TestAllocation(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	const job = "SLURM_JOB_ID=7 SLURM_CPUS_ON_NODE=4 SLURMD_NODENAME=n1 "
	get := func(environ string) (Allocation, error) {
		return Client{Environ: strings.Fields(environ), Timeout: time.Minute}.Allocation(t.Context())
	}
	for environ, want := range map[string]Allocation{
		job + "SLURM_MEM_PER_CPU=512 SLURM_JOB_END_TIME=1900000000": {7, 4, 2 << 30, time.Unix(1900000000, 0)},
		job + "SLURM_MEM_PER_NODE=1024":                             {7, 4, 1 << 30, time.Time{}},
	} {
		if got, err := get(environ); err != nil || got != want {
			t.Errorf("%s: got %v, %v", environ, got, err)
		}
	}
	if _, err := get("SLURM_JOB_ID=7 SLURM_CPUS_ON_NODE=4"); !errors.Is(err, ErrNoJob) {
		t.Errorf("on a login node: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "squeue"), []byte("#!/bin/sh\necho \"RUNNING|1:00|$(test $SLURM_TIME_FORMAT = %s && echo 9000000000)|N/A|\""), 0o755); err != nil {
		t.Fatal(err)
	}
	if got, err := get(job + "SLURM_TIME_FORMAT=relative"); err != nil || got.End.Unix() != 9000000000 {
		t.Errorf("with the end from squeue: %v, %v", got, err)
	}
}

func TestParseTerm(t *testing.T) {
	const now, year = 86400, 365 * 86400
	for out, want := range map[string]string{
		"RUNNING|1:40|86500|N/A|\n":                "100 false false",
		"CLUSTER: east\nRUNNING|9:00|86430|86390|": "30 true false",
		"RUNNING|INVALID|86000|N/A|":               "0 false false",
		"RUNNING|UNLIMITED|NONE|N/A|":              fmt.Sprint(year, " false false"),
		"RUNNING|UNLIMITED|NONE|86390|":            "0 true false",
		"SUSPENDED|1:00|86000|N/A|":                "60 false false",
		"COMPLETING|1:00|86399|N/A|":               "-1 false true",
		"PREEMPTED|1:00|86399|N/A|":                "-1 true true",
		"PENDING|1:00|90000|N/A|":                  "",
		"RUNNING|1:00|2030-01-01T00:00:00|N/A|":    "",
		"":                                         "",
	} {
		term, err := parseTerm(out, time.Unix(now, 0))
		if got := fmt.Sprint(term.End.Unix()-now, term.Preempted, term.Ending); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: got %s, %v; want %s", out, got, err, want)
		}
	}
}

func TestObstacle(t *testing.T) {
	for want, reasons := range map[string]string{
		"": "Resources|Priority|BeginTime|Dependency|Reservation|ReqNodeNotAvail, Reserved for maintenance|QOSMaxJobsPerUserLimit|QOSMaxGRESPerUser|AssocGrpGRES|" +
			"AssocGrpCPURunMinutesLimit|MaxCpuPerAccount|Nodes required for job are DOWN, DRAINED or reserved for jobs in higher priority partitions",
		batch.JobBlocked: "PartitionTimeLimit|PartitionNodeLimit|PartitionConfig|BadConstraints|MaxMemPerLimit|InvalidAccount|QOSNotAllowed|QOSMinGRES|QOSMaxWallDurationPerJobLimit|" +
			"AssocMaxCpuPerJobLimit|QOSMaxMemoryPerNode|AssocGrpBillingMinutes|QOSGrpCPUMinutesLimit|DependencyNeverSatisfied|Reservation night was deleted|" +
			"Job's account not permitted to use this partition (main allows a not b)|uid_7_not_in_group_permitted_to_use_this_partition",
		PartitionDown: "PartitionDown|PartitionInactive",
		JobHeld:       "JobHeldUser|JobHeldAdmin|JobHoldMaxRequeue|launch failed requeued held|job requeued in held state",
	} {
		for reason := range strings.SplitSeq(reasons, "|") {
			if got := (Job{State: "PENDING", Reason: reason}).Obstacle(); (got == nil) != (want == "") || got != nil && got.Reason != want {
				t.Errorf("%s: got %+v, want %q", reason, got, want)
			}
			if got := (Job{State: "RUNNING", Reason: reason}).Obstacle(); got != nil {
				t.Errorf("a running job has the obstacle %v", got)
			}
		}
	}
}

func TestOnlyAnAdminReleasesAnAdminsHold(t *testing.T) {
	for reason, want := range map[string]string{"JobHeldAdmin": "ask Slurm's admin", "JobHeldUser": "scontrol release"} {
		if got := (Job{State: "PENDING", Reason: reason}).Obstacle(); !strings.Contains(got.Message, want) {
			t.Errorf("%s: %q lacks %q", reason, got.Message, want)
		}
	}
}

func FuzzOutput(f *testing.F) {
	for _, seed := range []string{queue, "12;east\n", "1-02:03:04", "SUSPENDED|1:00|86000|N/A|", "sbatch: error: \xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, out string) {
		if id, err := parseJobID(out); err == nil && (id == "" || strings.Trim(id, "0123456789") != "") {
			t.Errorf("job id %q", id)
		}
		jobs, _ := parseJobs(out)
		for _, job := range jobs {
			if job.ID[0] == '-' || !utf8.ValidString(fmt.Sprint(job)) || job.Ended() && job.Queued() {
				t.Errorf("job %+v", job)
			}
		}
		if term, err := parseTerm(out, time.Now()); err == nil && term.End.Unix() < 0 {
			t.Errorf("term %v", term)
		}
		if d, err := ParseTime(out); err == nil && d < 0 {
			t.Errorf("time %v", d)
		}
		if e := classify(out); len(e.Message) > 400 || !utf8.ValidString(e.Message) || strings.Contains(e.Message, "\n") {
			t.Errorf("message %q", e.Message)
		}
	})
}
