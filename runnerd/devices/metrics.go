package devices

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/npu"
)

// collector reads the keeper's state at each scrape. A reading that the host's
// tools did not give has no series.
type collector struct {
	devices *Devices
	agents  bool
}

// Register offers metrics of the devices. agents: the series that say which chip is
// held name the agents, too.
func (d *Devices) Register(reg prometheus.Registerer, agents bool) error {
	return reg.Register(collector{d, agents})
}

var (
	states = []npu.State{npu.StateFree, npu.StateHeld, npu.StateReclaiming, npu.StateWithdrawn, npu.StateDrained, npu.StateBusy, npu.StateQuarantined}

	deviceLabels = []string{"device", "kind", "model"}
	byState      = prometheus.NewDesc("skerry_npu_devices", "Accelerator devices by state: free, held, reclaiming, withdrawn, drained, busy or quarantined.", []string{"kind", "state"}, nil)
	queued       = prometheus.NewDesc("skerry_npu_queued_requests", "Requests waiting for devices.", nil, nil)
	longestWait  = prometheus.NewDesc("skerry_npu_longest_wait_seconds", "How long the oldest queued request has waited for devices; 0 if none is queued.", nil, nil)
	held         = prometheus.NewDesc("skerry_npu_held", "1 for each leased device. The agent label is empty unless npu.metrics_agents is set.", []string{"device", "workload", "agent"}, nil)
	unread       = prometheus.NewDesc("skerry_npu_scan_failed", "1 while the driver's management tool fails or its output cannot be parsed.", []string{"driver", "reason"}, nil)
	unavailable  = prometheus.NewDesc("skerry_npu_unavailable", "1 for each device that is busy or has a fault, with the reason and the vendor's code.", []string{"device", "reason", "code"}, nil)
	resets       = prometheus.NewDesc("skerry_npu_reset_attempts", "Resets of a device since it last worked. The runner gives up at 3.", []string{"device"}, nil)
	machine      = prometheus.NewDesc("machine_npu_nums", "Number of Ascend devices, named as in the vendor's exporter.", nil, nil)
)

// reading is one figure of a chip: under our name in base units, and for Ascend
// chips under that of the vendor's exporter in its own.
type reading struct {
	ours, vendors *prometheus.Desc
	vendorUnit    float64
	of            func(npu.Status) (float64, bool)
}

const mebi = 1 << 20

var readings = []reading{
	newReading("healthy", "1 if the vendor's tool reports the device as usable.", "health_status", 1, func(s npu.Status) (float64, bool) {
		if s.Health == "" || s.Health == npu.HealthUnknown {
			return 0, false
		}
		return oneIf(s.Health.Usable()), true
	}),
	newReading("utilization_ratio", "Utilization of the device's compute cores.", "utilization", 0.01, func(s npu.Status) (float64, bool) { return value(s.Readings.Utilization, 0.01) }),
	newReading("memory_bytes", "Total device memory (HBM, if present).", "hbm_total_memory", mebi, func(s npu.Status) (float64, bool) { return float64(s.Memory), s.Memory > 0 }),
	newReading("memory_used_bytes", "Device memory in use.", "hbm_used_memory", mebi, func(s npu.Status) (float64, bool) { return value(s.Readings.MemoryUsed, 1) }),
	newReading("dram_bytes", "Total DRAM of a device that also has HBM.", "total_memory", mebi, func(s npu.Status) (float64, bool) { return value(s.Readings.DRAM, 1) }),
	newReading("dram_used_bytes", "DRAM in use on a device that also has HBM.", "used_memory", mebi, func(s npu.Status) (float64, bool) { return value(s.Readings.DRAMUsed, 1) }),
	newReading("power_watts", "Power draw of the device.", "power", 1, func(s npu.Status) (float64, bool) { return value(s.Readings.Power, 1) }),
	newReading("temperature_celsius", "Temperature of the device.", "temperature", 1, func(s npu.Status) (float64, bool) { return value(s.Readings.Temperature, 1) }),
}

func newReading(name, help, vendors string, unit float64, of func(npu.Status) (float64, bool)) reading {
	return reading{ours: prometheus.NewDesc("skerry_npu_"+name, help, deviceLabels, nil), vendorUnit: unit, of: of,
		vendors: prometheus.NewDesc("npu_chip_info_"+vendors, help+" Ascend only, with the name and unit of the vendor's exporter.", []string{"id", "model_name", "pcie_bus_info"}, nil)}
}

func value[N int64 | float64](v *N, unit float64) (float64, bool) {
	if v == nil {
		return 0, false
	}
	return float64(*v) * unit, true
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{byState, queued, longestWait, held, unread, unavailable, resets, machine} {
		ch <- d
	}
	for _, r := range readings {
		ch <- r.ours
		ch <- r.vendors
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	tell := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	tell(queued, float64(c.devices.Queued()))
	tell(longestWait, c.devices.LongestWait().Seconds())
	for driver, fault := range c.devices.Faults() {
		tell(unread, 1, driver, string(fault.Reason))
	}
	counts := map[string]map[npu.State]int{}
	for _, s := range c.devices.Devices() {
		if counts[s.Kind] == nil {
			counts[s.Kind] = map[npu.State]int{}
		}
		counts[s.Kind][s.State]++
		tell(resets, float64(s.Resets), string(s.ID))
		if f := s.Fault; f != nil {
			tell(unavailable, 1, string(s.ID), string(f.Reason), f.Event)
		}
		if h := s.Holder; h != nil {
			agent := ""
			if c.agents {
				agent = h.Agent
			}
			tell(held, 1, string(s.ID), h.Workload, agent)
		}
		for _, r := range readings {
			v, ok := r.of(s)
			if !ok {
				continue
			}
			tell(r.ours, v, string(s.ID), s.Kind, s.Model)
			if s.Kind == ascendKind && s.Logic >= 0 {
				tell(r.vendors, v/r.vendorUnit, strconv.Itoa(int(s.Logic)), s.Model, s.Bus)
			}
		}
	}
	for kind, by := range counts {
		sum := 0
		for _, state := range states {
			tell(byState, float64(by[state]), kind, string(state))
			sum += by[state]
		}
		if kind == ascendKind {
			tell(machine, float64(sum))
		}
	}
}

const ascendKind = "ascend"
