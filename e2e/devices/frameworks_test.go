package devices

import (
	_ "embed"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//go:embed testdata/frameworks.py
var frameworkChecks string

// twoNUMANodes returns a wrapper under which the last CPU is alone on node 1, together with every simulated chip.
// A host with one CPU cannot show a preference.
func twoNUMANodes(t *testing.T) (wrapper []string, lastCPU int) {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	for cpu := range len(cpus) * 64 {
		if cpus.IsSet(cpu) {
			lastCPU = cpu
		}
	}
	return []string{"unshare", "--mount", "--propagation", "private", "sh", "-ec", `(
		mount -t tmpfs -o mode=755 none /sys/bus; mount -t tmpfs -o mode=755 none /sys/devices; umask 022; cd /sys/devices
		mkdir -p system/node/node0 system/node/node1/cpu$0 system/cpu ../bus/pci/devices
		echo $0 >system/node/node1/cpulist; echo 0-$0 >system/cpu/online
		for bus in 0 1 2 3 4 5 6 7; do
			chip=pci0000:c0/0000:c$bus:00.0
			mkdir -p $chip; echo 1 >$chip/numa_node; echo $0 >$chip/local_cpulist; : >$chip/config
			ln -s ../../../devices/$chip ../bus/pci/devices/
		done); exec "$@"`, fmt.Sprint(lastCPU)}, lastCPU
}

// No server has the card 1, which verl asks for first. The test needs root and python3, but no compiler.
func TestFrameworksStartOnLeasedChips(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind           nputest.ServerType
		scan           string
		physical       []int
		listed, driver string
	}{
		{nputest.A2, "host", []int{3, 6}, "3,6", "25.2.0"},
		{nputest.A3, "sandbox", []int{6, 7}, "6,7", "25.2.0"},
		{nputest.Ascend950, "host", []int{5}, "0", "25.7.rc1"},
	} {
		t.Run(string(c.kind), func(t *testing.T) {
			t.Parallel()
			server, chips := nputest.NewScriptedAscend(t, c.kind, c.physical...), len(c.physical)
			wrapper, lastCPU := twoNUMANodes(t)
			config := devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", ascendConfig(server))
			d := devtest.NewUnder(t, wrapper, []string{"--runner-config", config}, "SKERRY_RUNNERD_NPU_ASCEND_SCAN="+c.scan)
			d.AwaitChips(t, "ff"[:chips])
			options := &skerryv1.RunOptions{Npu: uint32(chips), Cpus: 1, Env: map[string]string{"CHECKS": frameworkChecks, "ASCEND_VISIBLE_DEVICES": "0-7"}}
			d.Admin().Prints(t, options, `python3 -c "$CHECKS"`, fmt.Sprintf("%s driver %s toolkit 8.2.RC1 chips %d cpu %d\n", c.listed, c.driver, chips, lastCPU))
		})
	}
}

// showListed prints ASCEND_VISIBLE_DEVICES, and fails unless npu-smi accepts each of its numbers.
const showListed = `for n in ${ASCEND_VISIBLE_DEVICES//,/ }; do npu-smi info -t board -i $n >/dev/null || exit; done; echo $ASCEND_VISIBLE_DEVICES`

func TestEveryLeaseListsItsAscendChips(t *testing.T) {
	t.Parallel()
	config := ascendConfig(nputest.NewAscend(t, nputest.A2, 3, 6))
	own := map[string]string{"ASCEND_VISIBLE_DEVICES": "6"} // even a part of the lease is replaced
	m := devtest.NewMachines(t, config)
	m.D.AwaitChips(t, "ff")
	c, image := m.Client(), m.Load("box", imagetest.Bash(t))
	c.Prints(t, &skerryv1.RunOptions{Npu: 2, Image: image, Env: own}, showListed, "3,6\n")
	c.Prints(t, &skerryv1.RunOptions{Npu: 2, Nodes: 1, Env: own}, showListed, "3,6\n")
	c.Prints(t, nil, "echo ${ASCEND_VISIBLE_DEVICES-unset}", "unset\n")

	x := m.Start(&skerryv1.InstanceSpec{Image: image, LeaseNpu: 2, Env: own})
	c.Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 2}, showListed, "3,6\n")
	x.Prints("skerry-lease --npu 2 -- bash -c '"+showListed+"'", "3,6\n")

	holder := m.Start(&skerryv1.InstanceSpec{Image: image, Npu: 2, Env: own})
	holder.Prints(showListed, "3,6\n")
	for _, value := range []string{"6", "", "0-7"} {
		c.Prints(t, &skerryv1.RunOptions{Instance: holder.ID, Env: map[string]string{"ASCEND_VISIBLE_DEVICES": value}}, showListed, "3,6\n")
	}
}

func TestEachBackendListsAscendChipsAndSetsTheHCCLTimeout(t *testing.T) {
	t.Parallel()
	manifests := t.TempDir()
	devtest.WriteFile(t, manifests+"/listed.yaml", "id: listed\nlabel: A\ndescription: A\nargv: [bash, '${file:run.sh}']\nfiles: [run.sh]\nchips: {count: 1}\ntime_limit: 1m\n")
	devtest.WriteFile(t, manifests+"/run.sh", showListed)
	config := strings.Replace(ascendConfig(nputest.NewAscend(t, nputest.A2, 5)), "npu: {", "npu: {workloads: "+manifests+", ", 1)
	devtest.WithEachBackend(t, config, func(t *testing.T, d *devtest.Dev) {
		d.AwaitChips(t, "f")
		ann, _ := d.Agent("ann")
		if job := awaitJob(t, ann, ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "listed"}).Id); job.Execution.Stdout.GetText() != "5\n" {
			t.Errorf("a workload: %v", job)
		}
		const show = showListed + " ${HCCL_CONNECT_TIMEOUT-unset}"
		d.Admin().Prints(t, &skerryv1.RunOptions{Npu: 1, Nodes: 1}, show, "5 unset\n")
		d.Admin().Prints(t, &skerryv1.RunOptions{Npu: 1, Nodes: 1, RankTable: "1.0"}, show, "5 300\n")
		d.Admin().Prints(t, &skerryv1.RunOptions{Npu: 1, Nodes: 1, RankTable: "1.0", Env: map[string]string{"HCCL_CONNECT_TIMEOUT": "120"}}, show, "5 120\n")
	})
}

//skerry:test needs=docker
func TestDockerClientsSeeTheNumbersOfTheirLeasedChips(t *testing.T) {
	t.Parallel()
	cannSite(t).Expect(`v=ASCEND_VISIBLE_DEVICES; show='`+showListed+`'
		for options in "--gpus 2" "-e $v=4,5" "--gpus 2 -e $v=1" "--device /dev/davinci6 --device /dev/davinci7 -e $v="; do
			docker run --rm $options cann bash -c "$show"
		done
		for chips in container exec; do
			c=$(docker run -d --label skerry.chips=$chips -e $v=4,5 cann sleep infinity)
			docker exec $c bash -c "$show"; docker exec -e $v=3 $c bash -c "$show"; docker rm -f $c >/dev/null
		done`, strings.Repeat("1,3\n", 8))
}
