package cdi

import (
	"path/filepath"
	"strconv"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/npu"
	"skerry.internal/npu/internal/exercise"
)

// vendor is a maker whose runtime Skerry knows. A spec's kind is free text, so the chips' nodes identify it.
type vendor struct {
	// variable selects among the chips, which the runtime numbers from 0.
	variable string
	// library and function are the arguments of exercise.Probe.
	library, function string
}

var vendors = map[string]vendor{
	"davinci": {"ASCEND_RT_VISIBLE_DEVICES", "libascendcl.so", "check_toolkit"},
	"nvidia":  {"CUDA_VISIBLE_DEVICES", "libcuda.so.1", "check_cuda"},
}

var chipNode = lazyre.New(`^/dev/([a-z]+)(\d+)$`)

// vendorOf returns the vendor of the first known chip, and how many of its chips there are. That is 0 without any.
func vendorOf(nodes []npu.Node) (first vendor, chips int) {
	for _, n := range nodes {
		match := chipNode().FindStringSubmatch(n.Sandbox)
		if match == nil {
			continue
		}
		if v, known := vendors[match[1]]; known && (chips == 0 || v == first) {
			first = v
			chips++
		}
	}
	return first, chips
}

// selectAll sets the vendor's variable, unless the spec does. A command's own value can then not hide the chips.
func (b *builder) selectAll() {
	v, chips := vendorOf(b.needs.Nodes)
	if _, set := b.needs.Env[v.variable]; set || chips == 0 {
		return
	}
	numbers := make([]string, chips)
	for i := range numbers {
		numbers[i] = strconv.Itoa(i)
	}
	b.needs.Env[v.variable] = strings.Join(numbers, ",")
}

// listAscendChips sets npu.AscendDevices to the numbers of the nodes, as the vendor's device plugin does.
// A spec's own value is replaced, because it can name only one of several devices.
func (b *builder) listAscendChips() {
	var numbers []string
	for _, n := range b.needs.Nodes {
		if match := chipNode().FindStringSubmatch("/dev/" + filepath.Base(n.Host)); match != nil && match[1] == "davinci" {
			numbers = append(numbers, match[2])
		}
	}
	if len(numbers) > 0 {
		b.needs.Env[npu.AscendDevices] = strings.Join(numbers, ",")
	}
}

// Exercise implements npu.Exerciser.
func (d *Driver) Exercise(dev npu.Device) npu.Probe {
	needs, _ := d.Needs([]npu.Device{dev}) // the prober reports a failure
	if v, chips := vendorOf(needs.Nodes); chips > 0 {
		return exercise.Probe(v.library, v.function)
	}
	return npu.Probe{Argv: []string{"true"}, Timeout: d.cfg.Timeout, Judge: func(int, []byte) *npu.Fault {
		return npu.Faultf(npu.ReasonUnsupported, "there is no test program for devices of the kind %s", dev.Kind)
	}}
}
