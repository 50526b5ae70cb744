package devices

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// vendorSite is a runner with one vendor's simulated chips, and an image.
type vendorSite struct {
	devtest.Machines
	root, image string
	// nodes matches the chips' nodes in a sandbox, and variable selects among them.
	nodes, variable string
	// findsDriver is a command that succeeds if the loader finds the driver's library.
	findsDriver string
}

// eachVendorSite lets prepare, which may be nil, change the host's files before the runner starts.
func eachVendorSite(t *testing.T, prepare func(t *testing.T, root string), test func(*testing.T, vendorSite)) {
	t.Parallel()
	for name, config := range map[string]string{"ascend": "", "nvidia": nativeNvidia, "CDI": cdiNvidia} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var s vendorSite
			var wrapper []string
			if name == "ascend" {
				s.root, config = ascendSite(t)
				config = strings.Replace(config, "npu: {", "npu: {only: [ascend1], ", 1)
				if err := os.WriteFile(s.root+"/driver/lib64/libascend_hal.so", nil, 0o644); err != nil {
					t.Fatal(err)
				}
				s.nodes, s.variable, s.findsDriver = "/dev/davinci*", "ASCEND_RT_VISIBLE_DEVICES", findsLibrary("libascend_hal.so")
			} else {
				s.root, wrapper = nvidiaSite(t)
				fill := strings.NewReplacer("@", s.root, "LIB", "/opt/nvidia/lib").Replace
				devtest.WriteFile(t, s.root+"/cdi/nvidia.yaml", fill(nvidiaSpec))
				config = fill(config)
				s.nodes, s.variable, s.findsDriver = "/dev/nvidia*", "CUDA_VISIBLE_DEVICES", findsLibrary("libcuda.so.1")
			}
			if prepare != nil {
				prepare(t, s.root)
			}
			d := devtest.NewUnder(t, wrapper, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", config)})
			d.AwaitChips(t, "f")
			s.Machines = d.MachinesOf(t, "ann")
			s.image = s.Load("box", imagetest.Bash(t))
			test(t, s)
		})
	}
}

func findsLibrary(name string) string {
	return fmt.Sprintf(`(for dir in ${LD_LIBRARY_PATH//:/ }; do [ -r $dir/%s ] && exit; done; exit 1)`, name)
}

func TestInstancesHaveTheDriversFilesBetweenLeases(t *testing.T) {
	eachVendorSite(t, nil, func(_ *testing.T, s vendorSite) {
		check := fmt.Sprintf(`%s && echo found; echo %s $(env | grep VISIBLE_DEVICES)`, s.findsDriver, s.nodes)
		want := "found\n" + s.nodes + "\n"
		main := &skerryv1.MainProcess{Cmd: []string{"bash", "-c", "{ " + check + "; } >/tmp/new; mv /tmp/new /tmp/main; exec sleep 1000"}}
		var x devtest.Machine
		for _, image := range []string{"", s.image} {
			x = s.Start(&skerryv1.InstanceSpec{Image: image, LeaseNpu: 1, Main: main})
			x.Prints(check, want)
			x.Prints("until [ -e /tmp/main ]; do sleep 0.05; done; cat /tmp/main", want)
			x.Prints(`skerry-lease sh -c 'ls `+s.nodes+` >/dev/null && echo $LD_LIBRARY_PATH' | grep -cxF "$LD_LIBRARY_PATH"`, "1\n")
			s.Client().Prints(s.T, &skerryv1.RunOptions{Instance: x.ID, Env: map[string]string{"LD_LIBRARY_PATH": "/own"}}, check+"; echo ${LD_LIBRARY_PATH##*:}", want+"/own\n")
		}
		placed := devtest.Succeed(s.T, s.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: s.image}, Npu: 1})
		s.Adopt(placed.Instance.Id).Prints(check, want)
		s.Start(&skerryv1.InstanceSpec{Image: s.image}).Prints(check, s.nodes+"\n")

		holder := s.Start(&skerryv1.InstanceSpec{Image: s.image, Main: &skerryv1.MainProcess{Cmd: []string{"sleep", "1000"}, Npu: 1}})
		holder.Prints(check, want)
		x.Halt()
		x.Resume() // while the only chip is held
		x.Prints(check, want)
	})
}

func TestCommandsOfAnInstanceSelectAmongItsChips(t *testing.T) {
	eachVendorSite(t, nil, func(t *testing.T, s vendorSite) {
		x := s.Start(&skerryv1.InstanceSpec{Image: s.image, Npu: 1})
		s.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Env: map[string]string{"LD_LIBRARY_PATH": "/own"}}, s.findsDriver+" && echo found", "found\n")
		for value, want := range map[string]string{"5": "0", "0,5": "0", "GPU-8a3f": "0", "0": "0", "": "", "-1": "-1"} {
			s.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Env: map[string]string{s.variable: value}}, "echo $"+s.variable, want+"\n")
		}
	})
}

//skerry:test needs=docker
func TestDockerClientsCorrectChipNumbersInEveryProcess(t *testing.T) {
	t.Parallel()
	cannSite(t).Expect(`v=ASCEND_RT_VISIBLE_DEVICES; show="echo \$$v"
		c=$(docker run -d -e ASCEND_VISIBLE_DEVICES=4,5 -e $v=4,5 --health-cmd "$show >/new; mv /new /health" --health-interval 100ms cann sleep infinity)
		docker exec $c sh -c 'until [ -e /health ]; do sleep 0.05; done; cat /health'
		docker exec $c sh -c "$show"
		for selected in 5 1; do docker exec -e $v=$selected $c sh -c "$show"; done
		echo $v=4 >variables; docker exec --env-file variables $c sh -c "$show"
		c=$(docker run -d --label skerry.chips=exec -e ASCEND_VISIBLE_DEVICES=6 --health-cmd "cat $SITE/driver/version.info >/new; mv /new /health" --health-interval 100ms cann sleep infinity)
		docker exec -e $v=6 $c sh -c "$show; until [ -e /health ]; do sleep 0.05; done; grep -c Version /health"`,
		"0,1\n0,1\n0,1\n1\n0,1\n0\n1\n")
}
