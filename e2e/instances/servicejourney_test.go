package instances

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

// newServiceUser also has web:1, whose main process serves $PAGE, and exits with 7 after SIGUSR1.
func newServiceUser(t *testing.T) devtest.ImageUser {
	u, web := devtest.NewImageUser(t), imagetest.Busybox(t)
	web.Config.Entrypoint = []string{"sh", "-c"}
	web.Config.Cmd = []string{`trap 'echo bye; exit 7' USR1; echo $PAGE >/srv/index.html; echo serving; httpd -f -h /srv & wait`}
	u.Shell("skerry image load --name web:1 " + web.ArchiveFile(t, ""))
	return u
}

//skerry:test quick
func TestServicesFromTheCLI(t *testing.T) {
	t.Parallel()
	u := newServiceUser(t)
	u.Expect(`other=$(skerry instance start --image busybox:1)
		web=$(skerry instance start --image web:1 --group g --alias web --entrypoint --env PAGE=hello --scratch site:/srv --hostname front \
			--stop-signal USR1 --stop-timeout 1m --health-cmd 'wget -qO- localhost' --health-interval 100ms --health-retries 10000 --wait-healthy)
		job=$(skerry instance start --image web:1 --group g --scratch site:/mnt:ro --add-host me=127.0.0.9 -- 'wget -qO- web; cat /mnt/*; grep -c 127.0.0.9 /etc/hosts; exit 3')
		fails skerry instance wait $job; skerry instance logs $job
		skerry instance logs --follow $(skerry instance start --image web:1 --join $web --entrypoint=wget -- -qO- localhost)
		skerry instance show $web | tr -s ' '; skerry instance list --group g
		fails skerry instance wait $web --wait 10ms
		skerry instance stop $web; fails skerry instance wait $web; skerry instance logs $web
		skerry instance resume $web --wait-healthy; skerry instance signal $web KILL; fails skerry instance wait $web
		skerry instance delete --group g | wc -l; fails skerry instance logs $other`,
		"3 in_", "\nhello\nhello\n1\nhello\n", "\ngroup g\naliases web\nhost name front\naddress ", "\nhealth healthy\n", " stopped(3) ", " running(healthy) ", " g:web\n",
		"124 skerry: ", "\n7 in_", "\nserving\nbye\n", "\n137 in_", "\n3\n125 ", "has no main process")
	u.Expect(`start() { skerry instance start --image busybox:1 "$@" 2>&1 || echo "failed with $?"; }
		start --wait-healthy --health-cmd 'echo refused; exit 2' --health-interval 50ms
		start --wait-healthy --health-cmd false -- sh -c 'echo one; echo two'
		start -- absent; start --alias db`,
		"is unhealthy: the check exited with 2; its last output:\n  refused\nfailed with 125", "stopped with exit code 0", "\n  one\n  two\nfailed with 125",
		"exit code 127", "failed with 125", "--alias", "failed with 125")
}

func TestServicesFromMCP(t *testing.T) {
	t.Parallel()
	u := newServiceUser(t)
	s := u.MCPAt(t, u.Token, "?toolsets=instances")
	web := s.Shows("instance_start", `{"image":"web:1","group":"g","aliases":["web"],"main":true,"env":{"PAGE":"hello"},"scratch":["/srv"],
		"health_cmd":"wget -qO- localhost","health_interval_s":1,"health_retries":1000}`, `in_\w+`)
	s.Answers("instance_list", `{"instance":"`+web+`","until":"healthy"}`, "health healthy", "group g, aliases web, address ")
	job := s.Shows("instance_start", `{"image":"web:1","group":"g","cmd":["wget -qO- web"]}`, `in_\w+`)
	main := s.Shows("instance_list", `{"instance":"`+job+`","until":"stopped"}`, `ex_\w+`)
	s.Answers("execution_logs", `{"execution_id":"`+main+`"}`, "hello")
	s.Answers("instance_change", `{"operation":"signal","instance":"`+web+`","signal":"SIGUSR1"}`, "instance "+web+" is ")
	s.Answers("instance_list", `{"instance":"`+web+`","until":"stopped"}`, "exit code 7")
	s.Answers("instance_list", `{"instance":"`+web+`","until":"healthy"}`, "INSTANCE_NOT_RUNNING", "exit code 7", "\nbye")
	s.Answers("instance_start", `{"image":"web:1","health_cmd":"echo refused; false","health_interval_s":1,"health_retries":1}`, "INSTANCE_NOT_RUNNING", "unhealthy", "\nrefused")
	s.Answers("instance_list", `{"group":"g"}`, "2 instances")
	s.Answers("instance_change", `{"operation":"delete"}`, "INVALID_ARGUMENT: instance")
	s.Answers("instance_change", `{"operation":"stop","group":"g"}`, "INVALID_ARGUMENT: group")
	s.Answers("instance_change", `{"operation":"delete","group":"g"}`, "deleted 2 instances")
	s.Answers("instance_list", `{}`, "1 instances")
}
