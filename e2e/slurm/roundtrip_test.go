package slurm

import (
	"fmt"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const makeWheel = `mkdir wheel wheel/alpha-1.dist-info; cd wheel
echo 'VALUE = 42' >alpha.py
printf 'Metadata-Version: 2.1\nName: alpha\nVersion: 1\n' >alpha-1.dist-info/METADATA
printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >alpha-1.dist-info/WHEEL
printf '%s,,\n' alpha.py alpha-1.dist-info/{METADATA,WHEEL,RECORD} >alpha-1.dist-info/RECORD
python3 -m zipfile -c ../alpha-1-py3-none-any.whl *`

func TestScaleFromZero(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	other := s.occupy("--gres=npu:1")
	blocker := s.occupy("--gres=npu:1")
	s.configure(`gres: "npu:1", memory: 2G, time_limit: "1:00:00", idle_timeout: 1h, labels: {note: "it's $HOME"},
    sbatch_options: ['--comment=a "b" #c\d', --export=ALL], setup: "echo prepared"`)
	s.provision()

	first := s.run("ann sh --background 'echo one >result; mkdir locked; touch locked/file; chmod 500 locked'")
	s.await("skerry slurm status | grep 'work-pilot.*pending.*PENDING.*Resources'")
	follower := s.run("ann sh --background true")
	s.await("ann exec status " + follower + " | grep 'the earlier execution " + first + ", which needs a pilot of pool work: job .* is PENDING'")
	s.run("ann exec cancel " + follower)
	s.checkSecrets()
	s.want("skerry audit export | grep -c UpdatePool", "1")
	s.run("scancel " + blocker)
	pilot := s.up()
	s.succeeded(first)
	s.want("squeue --noheader --format=%k --jobs="+pilot.Job.Id, `a "b" #c\d`)
	s.want("head -n 1 pools.state/work/"+pilot.Name+".log; find pools.state -name '*.token'", "prepared")
	s.checkConfinement(pilot)
	s.run("scancel " + other)

	s.run(makeWheel + "; cd ..; ann file put alpha-1-py3-none-any.whl alpha-1-py3-none-any.whl")
	s.run("ann env create --name science --language python ./alpha-1-py3-none-any.whl")
	s.run("ann sh --wait 4m 'echo two >>result'")
	history := s.run("ann workspace history | grep -o 'sha256:[0-9a-f]*'")

	// The new provisioner adopts the pilot, and retires it.
	s.killProvisioner()
	s.configure(`time_limit: 60, idle_timeout: 1s`)
	s.provision()
	s.ended(pilot.Name, "IDLE")
	s.empty()
	s.await("skerry slurm status | grep '" + pilot.Name + ".*COMPLETED.*IDLE'")
	s.want("ann file cat result", "one\ntwo")

	s.want("ann sh --wait 4m --env science 'cat result; python -c \"import alpha; print(alpha.VALUE)\"'", "one\ntwo\n42")
	if now := s.run("ann workspace history | grep -o 'sha256:[0-9a-f]*'"); !strings.HasSuffix(now, history) {
		t.Errorf("history is\n%s\nand was\n%s", now, history)
	}
	s.empty()
	s.killProvisioner()
	s.run("skerry slurm delete work")
	s.want("skerry slurm status | cut -d';' -f1", "no pools")
}

// checkSecrets looks for the admin's and the pilot's tokens in all that Slurm has of a pending job.
func (s *site) checkSecrets() {
	s.t.Helper()
	s.want("stat -c %a pools.state/work pools.state/work/*.token", "700\n600")
	known := s.root(`id=$(squeue --noheader --states=PENDING --format=%i)
		squeue --format=%all; scontrol --details show job $id; scontrol write batch_script $id -; cat state/hash.*/job.$id/environment`)
	if !strings.Contains(known, "--token-file") || !strings.Contains(known, "HOME="+s.home) {
		s.t.Fatalf("the script or the environment is missing from:\n%s", known)
	}
	for _, secret := range []string{s.api.Token, s.run("cat pools.state/work/*.token")} {
		if strings.Contains(known, secret) {
			s.t.Errorf("Slurm has a token:\n%s", known)
		}
	}
}

// checkConfinement expects a job with one CPU, 2 GiB and the second device.
func (s *site) checkConfinement(pilot *skerryv1.Pilot) {
	s.t.Helper()
	s.want("ann npu devices | grep -o 'fake[0-9]' | sort -u", "fake1")
	s.want("ann sh --wait 4m --npu 1 'nproc; ls /dev/fakenpu*'", "1\n/dev/fakenpu0")
	runners := &skerryv1.ListRunnersResponse{}
	s.json("skerry runner list --json", runners)
	runner := runners.Runners[len(runners.Runners)-1]
	if runner.Name != pilot.Name || runner.Capacity.GetCpus() != 1 || runner.Capacity.GetMemory() > 1792<<20 || runner.Labels["note"] != "it's $HOME" {
		s.t.Errorf("runner is %v", runner)
	}
	if left := pilot.Expires.AsTime().Sub(pilot.Created.AsTime()).Minutes(); left < 59 || left > 75 {
		s.t.Errorf("the allocation ends %.0f minutes after the submission of a job of 60", left)
	}
	s.run("grep 'cgroups are switched off' pools.state/work/" + pilot.Name + ".log")
	if ports := s.run("ss --listening --tcp --processes"); !strings.Contains(ports, "coordinator") || strings.Contains(ports, fmt.Sprintf("pid=%d,", s.daemon())) {
		s.t.Errorf("the coordinator should listen, and process %d should not:\n%s", s.daemon(), ports)
	}
}

func TestScriptByHand(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	s.configure(`gres: "npu:2", time_limit: 1-0`)
	for _, command := range []string{"run", "script"} {
		s.root("cd " + s.home + "; { HOME=$PWD SUDO_UID=$(stat -c %u .) timeout 1m skerry slurm " + command + " 2>&1 || true; } | grep 'do not run as root'; [ ! -e pools.state ]")
	}
	s.run("skerry slurm script >pilot.sh")
	s.refused("bash pilot.sh", "not a Slurm job on a compute node")
	s.refused("salloc bash pilot.sh", "not a Slurm job on a compute node")

	job := s.run("SKERRY_TOKEN=" + s.api.Token + " sbatch --parsable pilot.sh")
	s.want("ann sh --wait 4m --npu 2 'ls /dev/fakenpu* | tee devices'", "/dev/fakenpu0\n/dev/fakenpu1")
	if strings.Contains(s.root("cat state/hash.*/job."+job+"/environment"), s.api.Token) {
		t.Error("the job has the admin's token")
	}
	name := s.run("squeue --noheader --format=%j --jobs=" + job)
	cut := s.run("ann sh --background 'sleep 1000'")
	s.execution(cut, skerryv1.StateRunning)
	s.run("scancel " + job)
	s.ended(name, "CANCELLED")
	s.empty()
	s.await("ann inbox | grep '" + cut + ".*ALLOCATION_ENDED'") // reading the verdict first could suppress the entry
	s.run("ann exec status " + cut + " | grep 'allocation ended (CANCELLED)'")
	s.want("ann file cat devices", "/dev/fakenpu0\n/dev/fakenpu1")

	s.refused("sbatch --wait pilot.sh || { cat pools.state/work/*.log; false; }", "a script starts one pilot")
	s.empty()
}
