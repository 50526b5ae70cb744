package npu

import (
	"strings"
	"time"
)

// Action says what a vendor's fault code means for a chip and its lease.
type Action string

// The actions, from the mildest on. A code that is an Event does not last, so the chip is
// tested instead of withdrawn.
const (
	// ActionIgnore changes nothing.
	ActionIgnore Action = "ignore"
	// ActionProgram leaves the result to the task, with a hint. The chip is withdrawn while the code lasts.
	ActionProgram Action = "program"
	// ActionDrain is ActionWithdraw, except that work keeps its own result.
	ActionDrain Action = "drain"
	// ActionWithdraw makes the result the cluster's fault. The chip is withdrawn while the code lasts.
	ActionWithdraw Action = "withdraw"
	// ActionQuarantine makes the result the cluster's fault. Only an admin returns the chip.
	ActionQuarantine Action = "quarantine"
)

// Actions returns all actions, from the mildest on.
func Actions() []Action {
	return []Action{ActionIgnore, ActionProgram, ActionDrain, ActionWithdraw, ActionQuarantine}
}

// FaultTable replaces the drivers' actions for codes such as "80C98008" and "Xid 62".
type FaultTable map[string]Action

// CanonicalCode returns the spelling by which codes are compared: upper case, without spaces and 0x.
func CanonicalCode(code string) string {
	return strings.TrimPrefix(strings.ToUpper(strings.Join(strings.Fields(code), "")), "0X")
}

// Action returns the action of a code, or "" if the table has none.
func (t FaultTable) Action(code string) Action {
	code = CanonicalCode(code)
	for name, action := range t {
		if CanonicalCode(name) == code {
			return action
		}
	}
	return ""
}

// apply returns the fault of an event with the table's action.
func (t FaultTable) apply(f *Fault) *Fault {
	action := t.Action(f.Event)
	if action == "" {
		return f
	}
	changed := *f
	changed.Action, changed.ByProgram = action, action == ActionProgram
	return &changed
}

// applyToLasting is apply for the fault of a device whose driver has no table. It returns nil if that is ignored.
func (t FaultTable) applyToLasting(f *Fault) *Fault {
	if f == nil || f.Action != "" {
		return f
	}
	if f = t.apply(f); f.Action == ActionIgnore {
		return nil
	}
	return f
}

// Spoils reports whether the fault can explain that work ended this way. Only one that spoils a success is evidence.
func (f *Fault) Spoils(outcome Outcome) bool {
	return f != nil && !f.ByProgram && (f.Action != ActionDrain || outcome.failed())
}

// needsAdmin reports whether neither a test program nor a reset can clear the fault.
func needsAdmin(f *Fault) bool { return f != nil && f.Action == ActionQuarantine }

// overruled reports whether an admin has returned an idle chip since the reading of a fault began.
// That reading must not quarantine it again; a later one may. mu is held.
func (k *Keeper) overruled(c *chip, f *Fault, began time.Time) bool {
	return needsAdmin(f) && began.Before(c.undrained) && k.holder(c) == ""
}

// quarantineByCode quarantines a chip if its fault asks for that. mu is held.
func (k *Keeper) quarantineByCode(c *chip, f *Fault) {
	if !needsAdmin(f) || needsAdmin(c.Quarantine) {
		return
	}
	k.log.Warn("device quarantined", "device", c.device.ID, "fault", f)
	c.Quarantine = f
	k.settle(c)
	k.spawn(k.cfg.Changed)
}
