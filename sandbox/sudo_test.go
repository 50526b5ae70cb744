package sandbox

import (
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox/supervisor"
)

func withSudo(p *Policy) { p.SudoUser = "ann" }

//skerry:test slow
func TestInstanceSudo(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		m := w.startInstance(t, root, withSudo)
		m.expect(t, "ann", `echo $HOME; echo in | sudo sh -c 'cat >/etc/made; id -u; pwd; exit 7'; echo $?; cat /etc/made`, "/home/ann\n0\n/task/dir\n7\nin\n")
		if root.IDs.Ranged() {
			m.expect(t, "ann", `id -u; stat -c %U ~; sudo sh -c 'echo $SUDO_USER $SUDO_UID'; sudo -u app id -G; sudo sudo -u app -g staff id -g`, "1000\nann\nann 1000\n1235 50\n50\n")
			m.expect(t, "app", `sudo id 2>&1; sudo -n -v 2>/dev/null; echo $?`, "sudo: only the user ann may use sudo in this instance\n1\n")
			// Under another name, the set-uid program is still only sudo.
			m.expect(t, "app", `for name in init su gosu; do (exec -a $name sudo hold 2>&1); done | grep -c 'only the user ann'`, "3\n")
			second := w.policy
			second.Workspace, second.Cwd, second.Root, second.Join, second.User, second.SudoUser = "", "/", &Root{Layer: &root}, m.Dir(), "ann", "ann"
			second.Args = []string{"sudo", "id", "-u"}
			if r := w.begin(t, second, nil).end(t); r.stdout != "0\n" {
				t.Errorf("in a second sandbox: %+v", r)
			}
		}
		m.stop(t)
		w.startInstance(t, root, nil).expect(t, "ann", "ls -A /usr/local/bin; exec -a sudo /.skerry/init id -u 2>&1 | grep -c 'no sudo user\\|^0$'", "1\n")
	})
}

//skerry:test slow
func TestInstanceSudoObeysNoNewPrivileges(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		m := w.startInstance(t, root, func(p *Policy) { p.SudoUser, p.Profile.NoNewPrivileges = "ann", true })
		m.expect(t, "ann", `sudo id -u 2>&1 | grep -c 'no new privileges'`, "1\n")
		m.expect(t, "", `sudo -u app id -u`, "1234\n")
	})
}

//skerry:test slow
func TestInstanceSudoOptions(t *testing.T) {
	m := newMachine(t, withSudo)
	const show = ` sh -c 'echo $A,$B,$https_proxy,$HOME,$USER'`
	m.expect(t, "ann", `export A=1 B=2 https_proxy=p; for o in -n -E -EH --preserve-env=B A=3; do sudo $o`+show+`; done`,
		",,p,/root,root\n1,2,p,/home/ann,root\n1,2,p,/root,root\n,2,p,/root,root\n3,,p,/root,root\n")
	for script, want := range map[string]string{
		`sudo -i echo '$HOME' 'a  b'; sudo -i pwd; echo 'echo $USER' | sudo -s`:                                                   "/root a  b\n/root\nroot\n",
		`PIP_CERT=/.skerry/trust/bundle.pem sudo sh -c 'echo $PIP_CERT'`:                                                          "/.skerry/trust/bundle.pem\n",
		`umask 077; sudo sh -c umask; umask 0; sudo sh -c umask`:                                                                  "0077\n0022\n",
		`sudo -k && sudo -v && sudo -l id -u; sudo none 2>&1; echo $?`:                                                            "/usr/bin/id -u\nsudo: none: command not found\n1\n",
		`sudo sh -c 'echo "echo plain" >/root/s; chmod 700 /root/s'; sudo /root/s`:                                                "plain\n",
		`[ "$(sudo cat <<<$'\xff')" = "$(sudo sh -c 'echo $0' $'\xff')" ] && echo same`:                                           "same\n",
		`sudo yes | head -1; sudo sh -c 'kill $$'; echo $?`:                                                                       "y\n143\n",
		`trap '' HUP; sudo sh -c 'kill -HUP $$; echo ignored'`:                                                                    "ignored\n",
		`sudo -b sh -c 'until [ -e /tmp/b ]; do :; done; echo 2' | (echo 1; : >/tmp/b; cat)`:                                      "1\n2\n",
		`coproc exec sudo sh -c 'trap "exit 9" TERM; echo; while :; do :; done'; p=$!; read <&$COPROC; kill $p; wait $p; echo $?`: "9\n",
	} {
		m.expect(t, "ann", script, want)
	}
}

//skerry:test slow
func TestI1InstanceEndsWhatSudoStarted(t *testing.T) {
	m := newMachine(t, withSudo)
	m.expect(t, "ann", "sudo sh -c 'setsid sleep 1001 &'", "")
	cancelled := m.launch(t, `sudo -b sleep 2001; sudo bash -c "trap '' TERM; setsid sleep 2002 & sleep 2003"`, func(s *supervisor.Spec) { s.Command.User = "ann" })
	m.await(t, "[ $( ("+sleepers+") | grep -c 200) = 3 ]")
	if err := cancelled.Cancel(t.Context(), "enough"); err != nil {
		t.Fatal(err)
	}
	cancelled.end(t)
	m.expect(t, "", sleepers, "1001\n")
}

//skerry:test slow
func TestInstanceSudoInATerminal(t *testing.T) {
	m := newMachine(t, withSudo)
	shell := m.launch(t, "exec bash -i", func(s *supervisor.Spec) {
		s.Command.User, s.Input, s.Timeout = "ann", &supervisor.Input{Terminal: &supervisor.WindowSize{Rows: 24, Cols: 80}}, time.Hour
	})
	running, stopped := "("+sleepers+") | grep 1000", "grep -s '(sleep) T' /proc/[0-9]*/stat"
	const ended = `! grep -qs '(sudo) [^Z]' /proc/[0-9]*/stat`
	var typed uint64
	for _, step := range [][2]string{
		{"sudo sleep 1000\n", running},
		{"\x1a", stopped},
		{"", "grep -s '(sudo) T' /proc/[0-9]*/stat"},
		{"fg\n", "! " + stopped},
		{"\x03", ended},
		{"sudo -i\n", "grep -s '^-bas[h]' /proc/[0-9]*/cmdline"},
		{"sleep 1000\n", running},
		{"\x03", "! " + running},
		{"echo $USER-$PWD >/dev/tty; exit 5\n", ended},
		{"echo status-$?; exit\n", "true"},
	} {
		if _, err := shell.WriteInput(t.Context(), supervisor.InputChunk{Offset: typed, Data: []byte(step[0])}); err != nil {
			t.Fatal(err)
		}
		typed += uint64(len(step[0]))
		m.await(t, step[1])
	}
	if r := shell.end(t); !strings.Contains(r.stdout, "root-/root\r\n") || !strings.Contains(r.stdout, "status-5") || strings.Contains(r.stdout, "no job control") {
		t.Errorf("%+v", r)
	}
}
