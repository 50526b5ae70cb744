//go:build unix

package rendezvous

import (
	"os"
	"strings"
	"sync"
	"testing"

	"skerry.internal/internal/testkit/tooltest"
)

func FuzzRefusalIn(f *testing.F) {
	for stderr, refused := range map[string]bool{
		"ann@login: Permission denied (keyboard-interactive).\r\n":                                                true,
		"ann@jump: Permission denied (publickey).\nkex_exchange_identification: Connection closed by remote host": true,
		"Received disconnect from 192.0.2.1 port 22:2: Too many authentication failures":                          true,
		"Host key verification failed.":          true,
		"Connection closed by 192.0.2.1 port 22": true,
		"kex_exchange_identification: Connection closed by remote host\nConnection closed by 192.0.2.1 port 22": false,
		"Connection closed by UNKNOWN port 65535":                false,
		"ssh: connect to host login port 22: Connection refused": false,
		"ssh: connect to host login port 22: Permission denied":  false,
	} {
		if got := refusalIn(stderr); (got != "") != refused {
			f.Errorf("%q: got %q", stderr, got)
		}
		f.Add(stderr)
	}
	f.Fuzz(func(t *testing.T, stderr string) {
		if got := refusalIn(stderr); !strings.Contains(stderr, got) || strings.Contains(got, "\n") {
			t.Errorf("%q is not one of the lines", got)
		}
	})
}

const refusingSSH = `#!/bin/sh
case "$*" in
-G*) echo "controlpath $HOME/socket"; exit ;;
*ProxyCommand=false*) ;;
*) echo login >>"$HOME/logins"; echo 'Permission denied (publickey).' >&2 ;;
esac
exit 255
`

func TestClientsShareOneRefusal(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("PATH", home)
	os.Mkdir(home+"/.ssh", 0o700)
	os.WriteFile(home+"/ssh", []byte(refusingSSH), 0o700)
	place := Place{Host: "login.invalid", Dir: "up"}
	for _, want := range []string{"login\n", "login\nlogin\n"} {
		var clients sync.WaitGroup
		for range 5 {
			clients.Go(func() {
				if _, err := place.Dialer()(t.Context(), "", ""); !IsRefusal(err) {
					t.Errorf("got %v, want a refusal", err)
				}
			})
		}
		clients.Wait()
		if got, _ := os.ReadFile(home + "/logins"); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
		NewSSH(t.Context(), place.Host, false).NoteLogin()
	}
}

//skerry:test needs=sshd
func TestSharingFollowsTheUsersConfiguration(t *testing.T) {
	tooltest.Require(t, "sshd")
	for config, want := range map[string]string{
		"":                                      "ControlPersist=3600",
		"Host other\n ControlPath none":         "ControlPersist=3600",
		"ControlPersist 5m":                     "ControlPersist=300",
		"Host login.invalid\n ControlPath none": "",
		"Match final all\n ControlPath none":    "",
		"ControlMaster no":                      "",
		"ControlPersist no":                     "",
	} {
		dir := t.TempDir()
		os.WriteFile(dir+"/config", []byte(config+"\n"), 0o600)
		options, socket := sharing(t.Context(), "login.invalid", dir)
		if (socket == "") != (want == "") || !strings.HasSuffix(strings.Join(options, " "), want) {
			t.Errorf("%q: got %q at %q, want %q", config, options, socket, want)
		}
	}
}
