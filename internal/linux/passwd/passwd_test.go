package passwd

import (
	"fmt"
	"testing"

	"skerry.internal/internal/linux/userns"
)

const (
	testPasswd = "# comment\r\nroot:x:0:0::/root:/bin/sh\r\nap:x:5:5\napp:x:1000:100:App:/home/app:/bin/sh\r\nfar:x:70000:1::/:"
	testGroups = "users:x:100:app\r\nstaff:x:50:other,app\r\napps:x:51:apple\nfar:x:70000:app"
)

func TestMain(m *testing.M) {
	highestID = func() uint64 { return userns.Size - 1 }
	m.Run()
}

func TestLookUpUser(t *testing.T) {
	for spec, want := range map[string]string{
		"app": "{app /home/app /bin/sh 1000 100 [100 50]}", "1000": "{app /home/app /bin/sh 1000 100 [100 50]}", "app:staff": "{app /home/app /bin/sh 1000 50 [50]}",
		"root": "{root /root /bin/sh 0 0 [0]}", "100": "{100 /  100 0 [0]}", "7:8": "{7 /  7 8 [8]}",
		"a": "error", "far": "error", "70000": "error", "-1": "error", "app:none": "error",
	} {
		a, err := lookUpUser(spec, testPasswd, testGroups)
		got := fmt.Sprint(a)
		if err != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", spec, got, want)
		}
	}
}

func FuzzLookUpUser(f *testing.F) {
	f.Add("app:staff", testPasswd, testGroups)
	f.Add("root", "", "")
	f.Fuzz(func(t *testing.T, spec, passwd, groups string) {
		a, err := lookUpUser(spec, passwd, groups)
		if err == nil && (a.UID > userns.Size || a.Home == "" || len(a.Groups) == 0 || a.Groups[0] != a.GID || a.GID > userns.Size) {
			t.Errorf("%+v", a)
		}
	})
}
