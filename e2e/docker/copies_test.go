package docker

import (
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
)

const copyBinds = "SKERRY_DOCKER_BINDS=copy"

func siteWithCopies(t *testing.T, users dockertest.Users) dockertest.Site {
	t.Helper()
	s := dockertest.Config{Users: users, Env: []string{copyBinds}}.Start(t)
	s.Shell(`docker pull -q $IMAGE`)
	return s
}

// copyCases have a script, and then the parts of its output.
var copyCases = map[string][]string{
	"files of the sandbox": {`for f in resolv.conf hosts hostname; do echo "# own" >$f; run -v $PWD/$f:/etc/$f $IMAGE cat /etc/$f; done; cat *`,
		"# own\n# own\n# own\n# own\n# own\n# own\n"},
	"read-only": {`mkdir in out; echo data >in/f; fails run -v $PWD/in:/in -v $PWD/out:/out:ro $IMAGE mv /in/f /out/; cat in/f
		c=$(docker run -d -v $PWD/in:/in:ro -v $PWD/in/f:/f:ro $IMAGE sleep 1000); echo newer >g; mv g in/f; docker exec $c cat /in/f /f`,
		"Read-only", "data\nnewer\nnewer\n"},
	"mount point": {`mkdir out; echo old >out/f; fails run -v $PWD/out:/out $IMAGE mv /out /out.bak; cat out/f`, "busy", "old\n"},
	"Latin-1": {`f=$'caf\xe9'; echo text >$f; tar cf a.tar $f; rm $f; run -v $PWD:/w -w /w $IMAGE sh -c 'tar xf a.tar && rm a.tar'
		cat $f; run -v $PWD:/w $IMAGE sh -c 'cat /w/*'`, "text\ntext\n"},
	"inside a volume": {`mkdir conf; echo bound >conf/b; run -v vol:/v $IMAGE sh -c 'mkdir /v/conf; echo volume >/v/conf/v'
		run -v vol:/run/app -v $PWD/conf:/run/app/conf $IMAGE sh -c 'cat /run/app/conf/*'; run -v vol:/v $IMAGE sh -c 'cat /v/conf/*'`, "bound\nvolume\n"},
	"overlapping sources": {`mkdir data; c=$(docker run -d -v $PWD/data:/d:ro $IMAGE sh -c 'until cat /d/f 2>&-; do sleep 0.1; done')
		docker run -d -v $PWD:/w $IMAGE sh -c 'echo live >/w/f; mv /w/f /w/data; sleep 1000'; docker logs -f $c`, "live\n"},
	"appends": {`exec 3>>log; echo first >&3
		for i in 1 2 3 4; do run -v $PWD:/w $IMAGE sh -c 'for i in $(seq 50); do echo $i >>/w/log; done' & jobs[i]=$!; done
		for job in ${jobs[@]}; do wait $job; done; echo last >&3; wc -l *`, "202 log\n"},
	"users": {`mkdir d; echo 1 >d/f; docker run -d -v $PWD/d:/d $IMAGE sleep 1000
		for user in app 1234:5; do run -u $user -v $PWD/d:/d $IMAGE sh -ec "echo $user >>/d/f; touch /d/$user"; done; cat d/f`, "1\napp\n1234:5\n"},
	"open database": {dockertest.Python + ` -c 'if True:
		import sqlite3, subprocess
		db = sqlite3.connect("db", isolation_level=None)
		db.executescript("pragma journal_mode=wal; create table t(x)")
		print(subprocess.run("docker run --rm --name db -v $PWD:/w $IMAGE rm /w/db-wal /w/db-shm 2>&1", shell=True).returncode)
		subprocess.run(["sh", "-c", "echo db*; docker rm -f db"])'`, "has locked it", "db db-shm db-wal\n", "125\n"},
	"start during a conflict": {`echo old >f; c=$(docker run -d -v $PWD:/w $IMAGE sh -c 'echo container >/w/f; echo up; sleep 1000')
		until docker logs $c | grep up; do sleep 0.1; done; echo client >f; fails run -v $PWD:/w:ro $IMAGE cat /w/f
		mv f mine; run -v $PWD:/w:ro $IMAGE cat /w/f /w/mine`, "125 ", "conflict", "container\nclient\n"},
	"credentials": {`run -v $HOME:/h:ro $IMAGE sh -c 'echo found $(find /h -name "*.user" -o -name containers).'`, "found .\n"},
}

func TestDockerClientsMountCopies(t *testing.T) {
	t.Parallel()
	sites := []dockertest.Users{dockertest.Root, dockertest.OneID}
	for _, users := range sites {
		t.Run(string(users), func(t *testing.T) {
			s := siteWithCopies(t, users)
			for name, c := range copyCases {
				t.Run(name, func(t *testing.T) { s.In(t).Expect(runOnce+c[0], c[1:]...) })
			}
			checkManyBinds(t, s, users, sites)
			copies := `$(find ` + s.Machines.D.Dir + ` -maxdepth 5 -name '@copy-*' 2>&- | head -1 | wc -l)`
			s.Expect(`echo listed $(docker volume ls -q) `+copies+`; docker rm -f $(docker ps -aq); echo left `+copies, "listed vol 1\n", "left 0\n")
		})
	}
}

func TestDockerClientsMountVolumes(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	const count = `count() { echo volumes $(docker volume ls -q | wc -l); }; `
	s.Expect(count+`printf 'FROM %s\nRUN mkdir /db && echo image >/db/f\nVOLUME /db\n' $IMAGE | docker build -q -t db -
		docker run --name first db sh -c 'echo first >>/db/f'; docker run --rm --volumes-from first db cat /db/f; count
		docker rm -v first; docker run --rm -v /other db true; skerry docker -- docker run db true; count
		docker run --name second db true; fails docker create --name second db; docker rm second; count; docker volume prune -f; count`,
		"image\nfirst\nvolumes 1\n", "volumes 0\n", "volumes 1\n", "volumes 0\n")
	devtest.WriteFile(t, filepath.Join(s.Dir, "compose.yaml"), "name: app\nservices: {db: {image: db, command: sleep 1000}}\n")
	s.Expect(`docker compose up -d; docker compose exec -T db sh -c 'echo row >/db/f'
		docker compose up -d --force-recreate; docker compose exec -T db cat /db/f`, "row\n")
	s.Expect(`docker run --rm -v part:/db:nocopy db sh -c 'echo /db/*; mkdir /db/sub; echo inner >/db/sub/f'
		docker run --rm --mount src=part,dst=/p,volume-subpath=sub -v /dev/null:/etc/group $IMAGE cat /etc/group /p/f
		docker run --name mem -u app --tmpfs /t --mount type=tmpfs,dst=/m,tmpfs-mode=750 $IMAGE sh -ec 'echo /t/*; touch /t/f; stat -c %a /m'; docker start -a mem`,
		"/db/*\ninner\n/t/*\n750\n/t/*\n750\n")
}
