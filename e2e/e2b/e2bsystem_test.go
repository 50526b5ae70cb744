package e2b

import (
	"net/http"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

// loginImage has a profile that replaces PATH, as those of Debian and Alpine do.
func loginImage(t *testing.T) imagetest.Image {
	image := imagetest.Bash(t).With(t,
		imagetest.Text("etc/profile", 0o644, "export PATH=/usr/local/bin:/bin\nfor i in /etc/profile.d/*.sh; do [ ! -r $i ] || . $i; done\n"),
		imagetest.Text("etc/group", 0o644, "root:x:0:\nsudo:x:27:app\napp:x:1000:\n"),
		imagetest.Text("etc/shadow", 0o600, "root:*:1::::::\n"),
		imagetest.Text("etc/skel/.profile", 0o644, "export SKELETON=read\n"))
	image.Config.Entrypoint = []string{"/start-database"}
	return image
}

func TestE2BSystem(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "{}", "")
	a.Load("box", loginImage(t))
	root := []string{"Authorization", "Basic cm9vdDo="}

	for _, template := range []string{"box", "base"} {
		s := create(a, `{"templateID": "`+template+`", "envVars": {"PATH": "/sandbox:/bin"}}`)
		s.prints("echo $PATH $E2B_SANDBOX $E2B_TEMPLATE_ID $E2B_SANDBOX_ID", "/sandbox:/bin true "+template+" "+s.SandboxID+"\n")
		devtest.WantTexts(t, s.output(e2bProcess+"Start", e2bCommand(`echo "<$PATH>"`, map[string]string{"PATH": "/a b:/bin"})), "</a b:/bin>")
	}

	b := register(a, `{"name": "app"}`).begin(recipe(fromBox+`, "startCmd": "echo $USER $PWD $PATH >/tmp/started", "readyCmd": "test -s /tmp/started"`,
		"ENV|PATH|/opt/venv/bin:/bin|TOOLS|$HOME/tools",
		"RUN|echo $SKELETON ${PATH%%:*} >step; echo '. /etc/profile; export RC=read' >.bashrc",
		"RUN|mkdir -p /home/user/app /usr/local/lib; echo : >/usr/local/lib/tool; ln -s /etc/shadow /home/user; ln -s /etc/shadow /usr/local|root"))
	devtest.WantTexts(t, b.ends("ready").log, `ENTRYPOINT "/start-database" is ignored`, "lacks them: curl, git, jq")
	s := create(a, `{"templateID": "app"}`)
	s.prints("echo $PATH $TOOLS $RC; cat step; sh -lc 'echo $PATH'", "/opt/venv/bin:/bin /root/tools read\nread /opt/venv/bin\n/opt/venv/bin:/bin\n")
	s.prints("touch ~/app/x /usr/local/bin/x /code/x; stat -c %a /usr/local/lib/tool; grep sudo /etc/group", "777\nsudo:x:27:app,user\n")
	s.prints("stat -c '%U %a' /etc/shadow; cat /etc/shadow; id -un user", "root 600\nroot::1::::::\nuser::::::::\nuser\n", root...)
	s.prints("cat /.e2b /run/e2b/.E2B_SANDBOX_ID", "ENV_ID=app\nTEMPLATE_ID=app\nBUILD_ID="+b.BuildID+"\n"+s.SandboxID)
	devtest.WantTexts(t, s.envd(http.StatusOK, "POST /filesystem.Filesystem/Stat", "{}", root...), `"path":"/root"`)
	s.envd(http.StatusOK, "POST "+e2bProcess+"CloseStdin", selecting(s.background(e2bCommand("sleep 600", nil)), ""))

	// The base is cached now.
	failed := register(a, `{"name": "clone"}`).begin(recipe(fromBox, "RUN|git clone x")).ends("error")
	devtest.WantTexts(t, failed.Reason.Message, "does not install curl, git")

	// This du reports a large /usr/local. BusyBox's sh would prefer its own.
	child := register(a, `{"name": "child"}`).begin(recipe(`"fromTemplate": "app"`, "USER|new", "WORKDIR|/srv",
		"RUN|cd /usr/local; mkdir kit; touch kit/lib bin/script; echo echo 9999999 >bin/du; chmod +x bin/du; ln -sf bash /bin/sh|root"))
	devtest.WantTexts(t, child.ends("ready").log, "more than 256 MiB")
	create(a, `{"templateID": "child"}`).prints("echo $SKELETON; cat /tmp/started; cd /usr/local; stat -c %a kit kit/lib bin/script",
		"read\nuser /home/user /opt/venv/bin:/bin\n777\n644\n777\n")
}

func TestE2BSlowReadyCommand(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "{}", `templates: {base: {start: 'until [ -s /tmp/go ]; do sleep 0.1; done; . /tmp/go', ready: 'test -e /tmp/up'}}`)
	says(a, http.StatusBadRequest, "POST /sandboxes", `{"metadata": {"skerry.ready_wait": "long"}}`, "number of seconds")
	for script, want := range map[string]string{"echo served >/tmp/up": "/tmp/up\n", "exit 7": "the start command exited with code 7"} {
		s := create(a, `{"metadata": {"skerry.ready_wait": "0"}}`)
		s.envd(http.StatusNoContent, "GET /health", "")
		devtest.WantTexts(t, s.output(e2bProcess+"Start", e2bCommand("true", nil), "Connect-Timeout-Ms", "10"), "deadline_exceeded", "ready command", "skerry.ready_wait")

		other := devtest.Decoded[e2bSandbox](t, control(a, http.StatusOK, "POST /sandboxes/"+s.SandboxID+"/connect", "{}"))
		other.E2BAPI = a
		other.prints("echo '"+script+"' >/tmp/go", "")
		devtest.WantTexts(t, s.output(e2bProcess+"Start", e2bCommand("ls /tmp/up", nil)), want)
	}
}
