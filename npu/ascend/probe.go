package ascend

import (
	"slices"
	"time"

	"skerry.internal/npu"
)

func (d *Driver) probeTimeout() time.Duration { return d.cfg.Timeout + 5*time.Second }

// Probe implements npu.Driver: the tool sees its chip from inside.
func (d *Driver) Probe(dev npu.Device) npu.Probe {
	probe := d.toolProbe(dev, 0)
	if unread(dev) {
		probe = d.programProbe(dev)
	}
	if isDie(dev) {
		probe.WholeCard = new(d.toolProbe(dev, diesPerCard))
	}
	return probe
}

// toolProbe runs `npu-smi info`. dies is the number of a card's dies in the sandbox, or 0 if it has only dev.
func (d *Driver) toolProbe(dev npu.Device, dies int) npu.Probe {
	own := func(stdout []byte) []chip {
		chips := withoutPhantoms(parseInfo(string(stdout)).chips)
		if len(chips) == dies {
			chips = slices.DeleteFunc(chips, func(c chip) bool { return c.chip != dev.Chip })
		}
		return chips
	}
	var number npu.ChipID // npu-smi counts the chips that it sees
	if dies > 0 {
		number = dev.Chip
	}
	return npu.Probe{
		Argv: []string{d.cfg.SMI, "info"}, Timeout: d.probeTimeout(), Explain: d.explain(cardInSandbox(dev), number),
		Judge: func(code int, stdout []byte) *npu.Fault {
			fault := probeFault(code, string(stdout))
			switch {
			case fault == nil:
				return d.judge(dev, own(stdout), string(stdout))
			case fault.Code == noBoard && isDie(dev) && dies == 0:
				return nil // the library has opened the die before the tool gave up
			}
			return fault
		},
		Read: func(stdout []byte) npu.Readings {
			if chips := own(stdout); len(chips) == 1 {
				return chips[0].readings
			}
			return npu.Readings{}
		},
	}
}

func probeFault(code int, out string) *npu.Fault {
	if code < 0 {
		return npu.Faultf(npu.ReasonTimeout, "npu-smi did not end in the probe's sandbox")
	}
	return faultOf(code, out)
}

func (d *Driver) judge(dev npu.Device, chips []chip, out string) *npu.Fault {
	switch {
	case len(chips) == 0:
		return npu.Faultf(npu.ReasonToolFailed, "npu-smi shows no chip in its sandbox%s", said(out))
	case len(chips) > 1:
		return npu.Faultf(npu.ReasonProbe, "npu-smi sees %d chips in a sandbox of one%s", len(chips), said(out))
	}
	c := chips[0]
	if dev.Bus != "" && c.bus != "" && c.bus != dev.Bus {
		return npu.Faultf(npu.ReasonProbe, "the node of %s is that of the chip at %s, not at %s", dev.ID, c.bus, dev.Bus)
	}
	acceptedByScan := d.cfg.Isolation == nil && dev.Fault == nil && dev.Health == c.health
	if !c.health.Usable() && !acceptedByScan {
		return unhealthy(c.health)
	}
	return nil
}

// programProbe proves a die that npu-smi cannot read, by the test program.
func (d *Driver) programProbe(dev npu.Device) npu.Probe {
	probe := d.Exercise(dev)
	judge := probe.Judge
	probe.Read = func([]byte) npu.Readings { return npu.Readings{} }
	probe.Judge = func(code int, stdout []byte) *npu.Fault {
		fault := judge(code, stdout)
		if fault != nil {
			fault.Detail += "; npu-smi cannot read one die of a card (-9005), so give the runner both dies"
		}
		return fault
	}
	return probe
}
