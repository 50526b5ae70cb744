package cdi

import (
	"maps"
	"strings"
	"testing"

	"skerry.internal/npu"
)

func TestKnownVendorsGetTheirVariable(t *testing.T) {
	type env = map[string]string
	for nodes, c := range map[string]struct{ spec, want env }{
		"nvidiactl nvidia3 nvidia-uvm nvidia5": {env{}, env{"CUDA_VISIBLE_DEVICES": "0,1"}},
		"davinci_manager davinci7 svm0":        {env{}, env{"ASCEND_RT_VISIBLE_DEVICES": "0"}},
		"nvidia1":                              {env{"CUDA_VISIBLE_DEVICES": "GPU-1"}, env{"CUDA_VISIBLE_DEVICES": "GPU-1"}},
		"accel0 nvidia-caps/nvidia-cap1":       {env{}, env{}},
	} {
		b := builder{needs: npu.Needs{Env: c.spec}}
		for name := range strings.FieldsSeq(nodes) {
			b.needs.Nodes = append(b.needs.Nodes, npu.Node{Sandbox: "/dev/" + name})
		}
		b.selectAll()
		if !maps.Equal(b.needs.Env, c.want) {
			t.Errorf("%s: got %v, want %v", nodes, b.needs.Env, c.want)
		}
	}
}

func TestAscendChipsAreListedByTheirHostNodes(t *testing.T) {
	for nodes, want := range map[string]string{"davinci_manager davinci4 davinci11 svm0": "4,11", "nvidia1": "the spec's"} {
		b := builder{needs: npu.Needs{Env: map[string]string{npu.AscendDevices: "the spec's"}}}
		for name := range strings.FieldsSeq(nodes) {
			b.needs.Nodes = append(b.needs.Nodes, npu.Node{Host: "/dev/" + name, Sandbox: "/dev/davinci0"})
		}
		b.listAscendChips()
		if got := b.needs.Env[npu.AscendDevices]; got != want {
			t.Errorf("%s: got %q, want %q", nodes, got, want)
		}
	}
}
