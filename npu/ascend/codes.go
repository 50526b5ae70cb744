package ascend

import (
	"cmp"
	"slices"
	"strings"

	"skerry.internal/npu"
)

// codeClass is a group of fault codes with one action.
type codeClass struct {
	action npu.Action
	// meaning may be empty.
	meaning string
	codes   string
}

// codeClasses has the codes for which MindCluster's action (faultCode.json) is not what the
// severity in the driver's dms_events_conf.lst suggests. That file gives unlisted codes Warning.
var codeClasses = []codeClass{
	// When broken memory causes one of these bus errors, that has a code of its own.
	{npu.ActionProgram, "", "80C98009 80CB8009"},
	{npu.ActionWithdraw, "multi-bit ECC error", "80C98008 80CB8008 81318008 80D98008"},
	{npu.ActionWithdraw, "core timeout", "80C9800A 80CB800A"},
	{npu.ActionWithdraw, "", `80C98000 80C98002 80C98003 80CB8000 80CB8002 80CF8003 80D58000 80D58009 80DB8000 80DB800A
		80DD8000 80DD8003 80DE1801 80DF8000 80DF8008 80DF8009 80DF800A 80E2120D 80E3A202 80E58005 80E58009 80F18000
		80F18008 80F1800A 80F38000 80F78009 80FB8005 8131800A 81358004 813D8004 8145800A 814F8008 81578002 81578008
		816F8008 817F8008 81998008 81998009 81AB800D 81AF8004 81B38002 81B38009 81C38000 8C4DA000`},
	{npu.ActionDrain, "a service on the chip failed", `8C044E00 8C064E00 8C084E00 8C0A4E00 8C0C4E00 8C0E4E00 8C104E00
		8C124E00 8C17A005 8C19A005 8C1DA005 8C464E00 8C484E00 8C4C4E00`},
	{npu.ActionDrain, "", "41AE4E01 80AD8009 8118043C 8118045A 81CB8003 81CB8009"},
	{npu.ActionQuarantine, "precision fault", "80818C00"},
	{npu.ActionQuarantine, "", "4C4BA00C 80818C05 80DF8402 80E0020B 80E18402 80E3A201 814F8002 817F8002"},
	// 81078603 is a link that is down. It gives Warning on every chip without a cable.
	{npu.ActionIgnore, "", "81078603 80E20207 80F7860C 81078008 81A44E00 81B58004 81B78009"},
}

// classOf returns the class of a code. Its action is "" for an unknown code.
func (d *Driver) classOf(code string) (class codeClass) {
	if i := slices.IndexFunc(codeClasses, func(c codeClass) bool { return strings.Contains(c.codes, code) }); i >= 0 {
		class = codeClasses[i]
	} else if strings.HasPrefix(code, "8F18") || strings.HasPrefix(code, "8F19") { // MindCluster stops using a chip for some 400 of these
		class.action = npu.ActionDrain
	}
	class.action = cmp.Or(d.cfg.Codes.Action(code), class.action)
	return class
}

// maxShown limits the codes in a fault.
const maxShown = 8

// decide returns the fault of a chip with this health and these codes, or nil if it can be used.
// The strictest code decides. Health is the highest severity of all codes, so it stands in
// for the severity of an unknown one: as in MindCluster, that is harmless up to Warning.
func (d *Driver) decide(health npu.Health, codes []string) *npu.Fault {
	unknown := npu.ActionWithdraw
	if health.Usable() {
		unknown = npu.ActionIgnore
	}
	if len(codes) == 0 && unknown == npu.ActionWithdraw {
		return unhealthy(health)
	}
	strictest, counted := codeClass{action: npu.ActionIgnore}, []string(nil)
	for _, code := range codes {
		class := d.classOf(code)
		class.action = cmp.Or(class.action, unknown)
		switch {
		case class.action == npu.ActionIgnore:
		case slices.Index(npu.Actions(), class.action) > slices.Index(npu.Actions(), strictest.action):
			strictest, counted = class, slices.Insert(counted, 0, code)
		default:
			counted = append(counted, code)
		}
	}
	if len(counted) == 0 {
		return nil
	}
	f := unhealthy(health)
	f.Event = strings.Join(counted[:min(len(counted), maxShown)], " ")
	f.Action, f.ByProgram = strictest.action, strictest.action == npu.ActionProgram
	if strictest.meaning != "" {
		f.Detail = strictest.meaning + "; " + f.Detail
	}
	return f
}
