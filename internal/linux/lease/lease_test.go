package lease

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOptions(t *testing.T) {
	for line, want := range map[string]string{
		"./verify --npu 2":                      "{1 0 0 [./verify --npu 2]}",
		"--npu 2 --wait=2 --timeout 1.5s -- -x": "{2 2000000000 1500000000 [-x]}",
		"--npu 0 x":                             "--npu: \"0\" is not a number of devices",
		"--npu 4294967297 x":                    "is not a number of devices",
		"--wait 0 x":                            "--wait: \"0\" is not a time",
		"--wait 1m30 x":                         "is not a time",
		"--timeout":                             "is not a time",
		"--gpus 1 x":                            "--gpus: there is no such option",
		"--npu 1 --":                            "name a command",
	} {
		o, err := parseOptions(strings.Fields(line))
		if got := fmt.Sprint(o, err); !strings.Contains(got, want) || (err == nil) != (want[0] == '{') {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func FuzzTheDaemonAcceptsEveryValidCall(f *testing.F) {
	f.Add("--npu 2 --wait 5 -- a \xff")
	f.Add(strings.Repeat(strings.Repeat("\x01", 300)+" ", 40))
	f.Fuzz(func(t *testing.T, line string) {
		o, err := parseOptions(strings.Split(line, " "))
		if err != nil {
			return
		}
		message, _ := json.Marshal(o.request())
		if q, err := ParseRequest(message); err != nil || q.Count != o.count || len(message) > MaxMessage {
			t.Errorf("%d bytes, %v", len(message), err)
		}
	})
}

func FuzzParseRequest(f *testing.F) {
	valid := `{"stage":"queue","key":"00112233445566778899aabbccddeeff","count":1,"user":"0:0","args":["x"]`
	for _, more := range []string{"", `,"key":"../x"`, `,"count":0`, `,"groups":[65536]`, `,"user":""`, `,"args":["` + strings.Repeat("x", 9000) + `"]`} {
		f.Add([]byte(valid + more + "}"))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		q, err := ParseRequest(message)
		if err != nil {
			return
		}
		if len(strings.Join(q.Args, " ")) > 520 || len(q.Key) != 32 || strings.Trim(q.Key, "0123456789abcdefABCDEF") != "" || q.Stage != Fetch && (q.Count == 0 || q.User == "" || slices.Max(append(q.Groups, 0)) > 65533) {
			t.Errorf("accepted %+v", q)
		}
	})
}

func TestTheDevicesVariablesJoinTheCallers(t *testing.T) {
	defer Variables{}.replaceEnvironment(os.Environ())
	Variables{Defaults: map[string]string{"LOG": "3", "ARCH": "b"}, Env: map[string]string{"VISIBLE": "0"},
		Paths: map[string][]string{"PATH": {"/tools"}, "LIBS": {"/a", "/b"}, "MODULES": {"/m"}},
	}.replaceEnvironment([]string{"LOG=0", "VISIBLE=7", "PATH=/bin", "LIBS=/own", "X=a=b"})
	const want = "[ARCH=b LIBS=/a:/b:/own LOG=0 MODULES=/m PATH=/bin:/tools VISIBLE=0 X=a=b]"
	if got := fmt.Sprint(slices.Sorted(slices.Values(os.Environ()))); got != want {
		t.Errorf("got %s", got)
	}
}

func TestI7AClaimedGroupMustBeTheCallers(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])
	if own, other := checkPeer(conn(pair[0]), nil), checkPeer(conn(pair[0]), []string{"61234"}); own != nil || other == nil {
		t.Errorf("without the group: %v; with it: %v", own, other)
	}
}
