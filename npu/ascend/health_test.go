package ascend

import "testing"

func FuzzParseCodes(f *testing.F) {
	for value, want := range map[string]struct {
		codes     string
		byProgram bool
	}{"NA": {}, "0x80e01801": {"80E01801", false}, "80CB8009": {"80CB8009", true}, "80C98009, 80E01801": {"80C98009 80E01801", false}} {
		out := "\tHealth Status   : Alarm\n\tError Code      : " + value + "\n\tError Information : 12345678\n"
		if codes, byProgram := parseCodes(out); codes != want.codes || byProgram != want.byProgram {
			f.Errorf("%s: got %q, %t", value, codes, byProgram)
		}
		f.Add(out)
	}
	f.Fuzz(func(t *testing.T, out string) {
		if codes, byProgram := parseCodes(out); len(codes) > 72 || byProgram && codes == "" {
			t.Errorf("got %q, %t", codes, byProgram)
		}
	})
}
