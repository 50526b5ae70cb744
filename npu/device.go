package npu

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

// CardID is the number of a card (board), as npu-smi's "NPU ID". Cards are
// numbered by slot: ids may be sparse.
type CardID int

// ChipID is the number of a chip on its card, from 0.
type ChipID int

// LogicID is a chip's index among those that are present.
type LogicID int

// PhysicalID is the number by which board management and HCCL's rank tables name
// a chip. Before the Ascend 950, it is also N in /dev/davinciN.
type PhysicalID int

// Unknown is the value of an id that the host's tools did not tell.
const Unknown = -1

// DeviceID names a device on its host, for as long as the host is not rebuilt:
// the driver's word and the number of the device node, as "ascend3".
type DeviceID string

// Health is what the vendor's tools say of a chip.
type Health string

// Values of Health. All but HealthOK and HealthWarning keep a chip from being
// offered, unless its fault codes say otherwise.
const (
	HealthOK       Health = "ok"
	HealthWarning  Health = "warning"
	HealthAlarm    Health = "alarm"
	HealthCritical Health = "critical"
	HealthUnknown  Health = "unknown"
)

// Usable says whether a chip of this health may be offered.
func (h Health) Usable() bool { return h == HealthOK || h == HealthWarning }

// Device is one chip, as its driver found it.
type Device struct {
	ID DeviceID
	// Kind is the driver's word for the kind of device: "ascend", "nvidia", or
	// the vendor and class of CDI specs.
	Kind  string
	Model string // as the tool prints it: "910B2C"

	Card     CardID
	Chip     ChipID
	Logic    LogicID
	Physical PhysicalID

	// Bus is the PCI address, as "0000:5a:00.0"; empty: unknown. Chips of one card
	// may share it.
	Bus string
	// Memory is what the device has for models and data (HBM, or on chips without
	// it the device's DRAM), in bytes; 0: unknown.
	Memory int64
	// IdleMemory is the most that an unused chip shows as used, in bytes. 0 means that
	// its memory does not show whether it is used.
	IdleMemory int64 `json:",omitempty"`
	// NextEvent is above the Seq of all events so far, or 0 if they cannot be read.
	NextEvent uint64 `json:",omitempty"`

	// ResetsHost is set if a reset of this chip can reset all chips of the host.
	ResetsHost bool `json:",omitempty"`

	Health Health
	// Fault says why the device can't be offered though the host has it: it has no
	// device node, say. Nil: it may be.
	Fault *Fault

	// Node is the device's own character device on the host; empty for kinds whose
	// driver names its nodes in Needs alone.
	Node string

	Readings Readings

	// Topology is the same for all devices of a kind and model. Nil: no restriction.
	Topology *Topology `json:"-"`
}

// Readings are what a scan measured; nil where the tool did not tell.
type Readings struct {
	Utilization *float64 // percent of the compute cores
	MemoryUsed  *int64   // bytes; of Device.Memory
	DRAMUsed    *int64   // bytes; of memory beside HBM, where there is both
	DRAM        *int64   // bytes
	Power       *float64 // watts
	Temperature *float64 // degrees Celsius
	Processes   []Process
	Events      []Event `json:"-"`
	// Warned is set if the chip's health is a warning, which only its codes can explain.
	Warned bool `json:"-"`
}

// Event is a fault that the kernel driver logged. The chip may work again.
type Event struct {
	Seq   uint64
	Fault *Fault
}

// Process is one that the tool saw on a chip, on the host's side.
type Process struct {
	PID    int
	Name   string // may be empty
	Memory int64  // bytes; 0: not told
	// Display is set for one that only draws, such as an X server.
	Display bool
}

// Compare orders devices by node number, then id.
func Compare(a, b Device) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Logic, b.Logic), cmp.Compare(a.ID, b.ID))
}

// Sort puts devices in the order in which all of this package names them.
func Sort(devices []Device) { slices.SortStableFunc(devices, Compare) }

// Reason is why a device is not offered, or a tool did not answer.
type Reason string

// Reasons. The vendor's codes are those of facts of the Ascend driver (DCMI).
const (
	ReasonModuleInit   Reason = "MODULE_INIT_FAILED" // -8005: driver not loaded, or not for this user
	ReasonDeviceUsed   Reason = "DEVICE_USED"        // -8020: another mount namespace holds the chip
	ReasonNotPermitted Reason = "NOT_PERMITTED"      // -8002
	ReasonTimeout      Reason = "TIMED_OUT"          // -8006, or the tool did not end in time
	ReasonNoDevice     Reason = "NO_SUCH_DEVICE"     // -8008
	ReasonNotReady     Reason = "NOT_READY"          // -8012
	ReasonUnsupported  Reason = "NOT_SUPPORTED"      // -8255
	ReasonToolMissing  Reason = "TOOL_MISSING"
	ReasonToolFailed   Reason = "TOOL_FAILED"    // another code, or output that can't be read
	ReasonNoNode       Reason = "NO_DEVICE_NODE" // the host's /dev lacks it, or it is no character device
	ReasonNoNumber     Reason = "NUMBER_UNKNOWN" // no tool told which device node is the chip's
	ReasonUnhealthy    Reason = "UNHEALTHY"
	ReasonProbe        Reason = "PROBE_FAILED"
	ReasonGone         Reason = "GONE" // was there in an earlier scan
	ReasonBusy         Reason = "HELD_ELSEWHERE"
	ReasonOutsider     Reason = "OUTSIDE_PROCESS"
	ReasonMemoryUsed   Reason = "MEMORY_IN_USE" // by no process that the tool lists
	ReasonUnusable     Reason = "PROGRAMS_FAIL"
	ReasonNoRuntime    Reason = "RUNTIME_INIT_FAILED" // because of the chip, or of the host's toolkit
	ReasonReset        Reason = "CARD_RESET"
)

// Fault is a Reason with what was seen.
type Fault struct {
	Reason Reason
	Code   int    // the vendor's, 0: none
	Detail string // for people; at most MaxDetail bytes
	// Event is the vendor's code for a fault of the chip, such as "80E01801" or "Xid 79".
	Event string `json:",omitempty"`
	// ByProgram is set if that code means an error in the program that used the chip.
	ByProgram bool `json:",omitempty"`
	// Action is that of the code. Empty means ActionProgram with ByProgram, and else ActionWithdraw.
	Action Action `json:",omitempty"`
}

// MaxDetail bounds Fault.Detail, in bytes.
const MaxDetail = 512

// Error implements error.
func (f *Fault) Error() string {
	s := string(f.Reason)
	if f.Code != 0 {
		s += " (" + strconv.Itoa(f.Code) + ")"
	}
	if f.Event != "" {
		s += " (" + f.Event + ")"
	}
	if f.Detail != "" {
		s += ": " + f.Detail
	}
	return s
}

// Faultf makes a Fault.
func Faultf(r Reason, format string, args ...any) *Fault {
	detail := fmt.Sprintf(format, args...)
	if len(detail) > MaxDetail {
		detail = detail[:MaxDetail-3] + "..."
	}
	return &Fault{Reason: r, Detail: detail}
}
