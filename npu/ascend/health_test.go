package ascend

import (
	"slices"
	"strings"
	"testing"

	"skerry.internal/npu"
)

func FuzzParseCodes(f *testing.F) {
	for value, want := range map[string]string{"NA": "", "0x80e01801": "80E01801", "80CB8009": "80CB8009", "80C98009, 80E01801": "80C98009 80E01801"} {
		out := "\tHealth Status   : Alarm\n\tError Code      : " + value + "\n\tError Information : 12345678\n"
		if codes := parseCodes(out); !slices.Equal(codes, strings.Fields(want)) {
			f.Errorf("%s: got %q", value, codes)
		}
		f.Add(out)
	}
	f.Fuzz(func(t *testing.T, out string) {
		if fault := New(Config{}).decide(npu.HealthAlarm, parseCodes(out)); fault != nil && (len(fault.Event) > 72 || fault.ByProgram && fault.Event == "") {
			t.Errorf("got %+v", fault)
		}
	})
}

func TestCodesDecide(t *testing.T) {
	table := npu.FaultTable{"0x80e01801": npu.ActionIgnore, "80E21007": npu.ActionQuarantine}
	for _, c := range []struct {
		health      npu.Health
		codes, want string
	}{
		{npu.HealthOK, "", ""},
		{npu.HealthOK, "80F78009", "withdraw 80F78009"},
		{npu.HealthWarning, "", ""},
		{npu.HealthWarning, "81078603", ""},
		{npu.HealthWarning, "12345678", ""},
		{npu.HealthWarning, "81078603 80C98008", "withdraw 80C98008"},
		{npu.HealthWarning, "80C98009 81078603", "program 80C98009"},
		{npu.HealthWarning, "80C98009 80818C00 80C98008", "quarantine 80818C00 80C98009 80C98008"},
		{npu.HealthWarning, "8C084E00", "drain 8C084E00"},
		{npu.HealthWarning, "8F180200", "drain 8F180200"},
		{npu.HealthAlarm, "", " "},
		{npu.HealthAlarm, "80CB8009", "program 80CB8009"},
		{npu.HealthAlarm, "80CB8009 12345678", "withdraw 12345678 80CB8009"},
		{npu.HealthCritical, "80E01801", ""},
		{npu.HealthWarning, "80E21007", "quarantine 80E21007"},
	} {
		got, fault := "", New(Config{Codes: table}).decide(c.health, strings.Fields(c.codes))
		if fault != nil {
			got = string(fault.Action) + " " + fault.Event
		}
		if got != c.want || fault != nil && fault.ByProgram != (fault.Action == npu.ActionProgram) {
			t.Errorf("%s with %q: got %+v, want %q", c.health, c.codes, fault, c.want)
		}
	}
}

func TestCodesOfTheToolItself(t *testing.T) {
	for out, want := range map[string]npu.Reason{"npu get board type failed. ret is -9005": npu.ReasonToolFailed, "ret is -9020": npu.ReasonDeviceUsed, "ret is -9006": npu.ReasonTimeout} {
		if f := faultOf(1, out); f.Reason != want || f.Code > -9000 {
			t.Errorf("%s: %v", out, f)
		}
	}
}
