package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsSeeWhyAnExecDidNotStart(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	const failed = "OCI runtime exec failed: exec failed: unable to start container process: "
	s.Expect(`docker run -d --name box $IMAGE sleep 1000
		fails docker exec box /etc/passwd; fails docker exec box nothing; fails docker exec -w /none box true
		fails docker exec -u ann box true; fails docker exec -u app:crew box true
		fails docker exec box true $(seq 20000)
		docker exec box printf %s $(printf '%065536d ' {1..16}) | wc -c`,
		"126 "+failed+"permission denied", "127 "+failed+`exec: "nothing": executable file not found`, "/none",
		"126 unable to find user ann: no matching entries in passwd file\r\n", "126 unable to find group crew: no matching entries in group file\r\n",
		"126 "+failed, "16384 arguments", "1048576\n")
}

// The requests are sent with curl, because no program can be started with such arguments.
func TestDockerClientsSeeACommandThatIsTooLongAsFailed(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	const tooLong = "exec /bin/sh: argument list too long\n"
	const functions = `api() { curl -fsS --unix-socket ${DOCKER_HOST#unix://} -A docker-sdk-python/7.1.0 -H Content-Type:application/json "http://docker/$1" "${@:2}"; }
		text() { printf '"%s%0*d"' "${2-}" $1 0; }
		texts() { for i in $(seq $1); do printf ,; text $2 ${3:+$3$i=}; done; }
		try() { id=$(api containers/box/exec -d @- <<<"{\"AttachStdout\": true, \"AttachStderr\": true, $1}" | cut -d'"' -f4)
			api exec/$id/start -d '{"Tty": true}'; api exec/$id/json | grep -o '"ExitCode":[0-9]*'; }
		run() { api "containers/create?name=$1" -d @- >/dev/null <<<"{\"Image\": \"$IMAGE\", $2}"; docker start -a $1 2>&1 >/dev/null || echo $?; docker logs $1 2>&1; }
		SH='"Cmd": ["sh", "-c", "echo ok"'
		`
	s.Shell(`docker run -d --name box $IMAGE sleep 1000`)
	for _, c := range [][2]string{
		{`try "$SH, $(text 131071)]"`, "ok\n\"ExitCode\":0\n"},
		{`try "$SH, $(text 131072)]"`, tooLong + "\"ExitCode\":255\n"},
		{`try "$SH], \"Env\": [$(text 131069 A=)]"`, "ok\n\"ExitCode\":0\n"},
		{`try "$SH], \"Env\": [$(text 131070 A=)]"`, tooLong + "\"ExitCode\":255\n"},
		{`try "$SH $(texts 21 100000)]"`, tooLong + "\"ExitCode\":255\n"},
		{`run argument "$SH, $(text 131072)]"`, tooLong + "255\n" + tooLong},
		{`run variable "$SH], \"Env\": [$(text 131070 A=)]"`, tooLong + "255\n" + tooLong},
		{`run total "$SH $(texts 21 100000)]"`, tooLong + "255\n" + tooLong},
	} {
		if got := s.Shell(functions + c[0]); got+"\n" != c[1] {
			t.Errorf("%s prints %.300q, want %q", c[0], got, c[1])
		}
	}
	// Linux would take these, but the API does not.
	s.Expect(functions+`try "$SH], \"Env\": [\"A=1\" $(texts 2 100000 B)]"`, "OCI runtime exec failed", "bytes together", `"ExitCode":126`)
	// Only the kernel sees the container's variables and the exec's arguments together.
	s.Expect(functions+`docker rm -f box; docker run -d --name box --ulimit stack=1048576 $IMAGE sleep 1000; try "$SH $(texts 3 100000)]"`,
		"exec sh: argument list too long\n\"ExitCode\":255\n")
	s.Expect(functions+`docker exec box rm /bin/sh; try "\"Cmd\": [\"echo\", $(text 131072)]"`, "exec echo: argument list too long\n\"ExitCode\":255\n")
}
