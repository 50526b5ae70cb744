package runnerd

import (
	"fmt"
	"maps"
	"slices"

	"skerry.internal/config"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/npu"
)

// faultCode matches the canonical form of Ascend's and NVIDIA's codes.
var faultCode = lazyre.New(`^([0-9A-F]{8}|XID[1-9][0-9]{0,3})$`)

func (n NPU) validateCodes() error {
	seen := map[string]string{}
	for _, code := range slices.Sorted(maps.Keys(n.FaultCodes)) {
		field, canonical, action := "npu.fault_codes."+code, npu.CanonicalCode(code), n.FaultCodes[code]
		switch {
		case !faultCode().MatchString(canonical):
			return &config.FieldError{Field: field, Problem: "is not a fault code", Remedy: `use eight hexadecimal digits, as in "80C98008", or an Xid, as in "Xid 62"`}
		case !slices.Contains(npu.Actions(), npu.Action(action)):
			return &config.FieldError{Field: field, Problem: fmt.Sprintf("has the unknown action %q", action), Remedy: "use ignore, program, drain, withdraw or quarantine"}
		case seen[canonical] != "":
			return &config.FieldError{Field: field, Problem: "is the same code as " + seen[canonical], Remedy: "remove one of them"}
		}
		seen[canonical] = code
	}
	return nil
}

func (n NPU) codes() npu.FaultTable {
	table := npu.FaultTable{}
	for code, action := range n.FaultCodes {
		table[code] = npu.Action(action)
	}
	return table
}
