package dockerdiff

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// In these scripts, containers with several users share one bind. $OWNER is the client's uid with Skerry, and
// root is the client with Docker. A file of either therefore counts as the client's.
const usersPrelude = `mkdir -p shared/{a,b,c}/sub; chmod 755 .; touch shared/{a,b,c}/{f,sub/g}; mkfifo -m 666 shared/{ask,answer}
bind="-e OWNER -v $PWD/shared:/shared -w /shared"
mine=(\( -uid $UID -o -uid $OWNER \))
owners() {
	find shared/[abc] "${mine[@]}" -printf '%p mine' -o -printf '%p theirs' , \( -gid $UID -o -gid $OWNER \) -printf ' my group\n' -o -printf ' their group\n' | sort
	find shared/[abc] -type f "${mine[@]}" -exec sh -c 'echo edit | tee -a "$@"' sh {} +
}
ask() { echo $1 >shared/ask; cat shared/answer; }
serve idle $bind
`

// startService runs a service that takes a directory, switches to the client's uid, and writes a file when it is asked.
const startService = `quiet docker run -d --name service $bind box sh -c 'install -d -m 700 data; chown $OWNER:$OWNER data
	exec %s sh -c "while read name <ask; do { touch data/\$name; echo service \$?; } >answer 2>&1; done"'
`

// userGenerator writes such a script.
type userGenerator struct {
	generator
	// users are those that the site keeps apart from root, and $OWNER.
	users []string
	// switches are the commands that run their arguments as the user @U.
	switches []string
}

func generateWithUsers(seed uint64, oneID bool) string {
	g := &userGenerator{generator: generator{random: rand.New(rand.NewPCG(seed, 1))}, users: []string{"$OWNER", "$OWNER", "1234"},
		switches: []string{"setpriv --reuid @U --regid @U --clear-groups", "chroot --userspec @U:@U --skip-chdir /"}}
	g.text.WriteString(usersPrelude)
	fmt.Fprintf(&g.text, startService, strings.ReplaceAll(g.pick(g.switches...), "@U", "$OWNER"))
	if oneID { // a program that switches by itself stays root there
		g.users, g.switches = g.users[:1], nil
	}
	g.line("ask first")
	for step := range 6 {
		steps := []func(dir, user string){g.changeOwner, g.changeOwner, g.copyOwner, g.work, g.work}
		steps[g.random.IntN(len(steps))](g.pick("a", "b", "c"), g.pick(g.users...))
		g.line("owners; ask", fmt.Sprint("step", step))
	}
	g.line("docker rm -f service idle; docker run --rm $bind box chown -hR 0:0 .")
	return g.text.String()
}

// asUser runs a script in a new container, or in one that continues.
func (g *userGenerator) asUser(user, script string) {
	g.line("status", g.pick("docker run --rm -u "+user+" $bind box", "docker exec -u "+user+" idle"), "sh -ec '"+script+"'")
}

func (g *userGenerator) changeOwner(dir, user string) {
	g.asUser("0", "chown "+g.pick("-R ", "-hR ", "")+g.pick(user+":"+user, user, ":"+user, "0:0")+" "+dir+g.pick("", "/sub"))
}

func (g *userGenerator) copyOwner(dir, user string) {
	prepare := "rm -rf /tmp/made; mkdir /tmp/made; touch /tmp/made/f; chown -R " + user + ":" + user + " /tmp/made; "
	g.asUser("0", prepare+g.pick("cp -a /tmp/made "+dir, "tar cf - -C /tmp made | tar xf - -C "+dir, "install -o "+user+" -g "+user+" /tmp/made/f "+dir+"/installed"))
}

// work gives a directory to a user, who checks that and writes to it.
func (g *userGenerator) work(dir, user string) {
	g.asUser("0", "chown -R "+user+":"+user+" "+dir)
	script := "id -u; id -g; stat -c %u:%g " + dir + "; mkdir -p " + dir + "/new; echo result >>" + dir + g.pick("/f", "/new/f", "/sub/h")
	if len(g.switches) == 0 || g.oneIn(3) {
		g.asUser(user+":"+user, script)
		return
	}
	g.asUser("0", strings.ReplaceAll(g.pick(g.switches...), "@U", user)+` sh -ec "`+script+`"`)
}

//skerry:test needs=docker,dockerd
func TestDockerClientsGetDockersResultsWithUsers(t *testing.T) {
	devtest.RequireOffline(t)
	box := image(t).With(t, imagetest.Program(t, "setpriv")...).With(t, imagetest.Program(t, "chroot")...)
	docker := reference{dockertest.Reference(t), map[script]string{}}
	docker.shell.Load("box:latest", box)
	sites := []dockertest.Users{dockertest.RootDaemon, dockertest.IDRange, dockertest.OneID}
	for _, users := range sites {
		t.Run(string(users), func(t *testing.T) {
			site := dockertest.Config{Users: users, Env: []string{"SKERRY_DOCKER_BINDS=mount"}}.Start(t)
			site.Load("box:latest", box)
			for _, seed := range suitetest.Share(allSeeds(), users, sites) {
				// Busybox's shell would run its own programs of these names.
				text := strings.NewReplacer("setpriv", "/bin/setpriv", "chroot", "/bin/chroot").Replace(generateWithUsers(seed, users == dockertest.OneID))
				s := script{fmt.Sprint("seed", seed), text}
				t.Run(s.name, func(t *testing.T) { s.compare(t, docker.result(t, s), site.In(t)) })
			}
		})
	}
}
