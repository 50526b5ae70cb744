package instances

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestInstanceCommands(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Expect(`id=$(skerry instance start --image busybox:1 --label run=a,b --env A=1 --timeout 10m)
		skerry sh --instance $id --user app --cwd /etc 'echo $A $IMAGE $PWD $HOME; echo kept > /tmp/f'
		skerry exec status $(skerry run --background --instance $id --user app true) | tr -s ' '
		for change in 'renew --timeout 20m' pause resume; do skerry instance $change $id; done
		skerry instance stop $id --reason lunch
		skerry instance show $id | tr -s ' '; skerry instance list
		skerry instance resume $id
		for fork in $(skerry instance fork $id --count 2 --label copy=1); do skerry run --instance $fork cat /tmp/f; done
		skerry instance list --label copy=1 | grep -cE ' sha256:[0-9a-f]{12} '
		skerry instance snapshot $id --name saved:1
		skerry image tag saved:1 saved:2; skerry image delete saved:1; skerry image list saved:2
		skerry instance delete --label copy=1 | wc -l
		fails skerry instance delete in_wrong $id
		skerry instance list --label run=a,b | wc -l`,
		"1 busybox /etc /home/app\n", "\ninstance in_", "\nuser app\n", "is running", "is paused", "is running", "stopped in_", "state stopped", "lunch", "labels run=a,b\n", "\nwill be deleted ", " (deletion) ",
		"is running", "kept\nkept\n2\nsha256:", "deleted saved:1", " saved:2 ", "\n2\n125 skerry: in_wrong", "\n1\n")
	u.Expect(`fails skerry instance start --image absent:1; fails skerry instance delete; fails skerry sh --instance '' true
		fails skerry instance exec in_1 ls; skerry instance delete --label run=zzz 2>&1`,
		"125 skerry: ", "absent", "skerry image list", "125 skerry: give either IDs or --label", "125 skerry: --instance: is empty",
		"skerry sh --instance ID", "no instance matches --label run=zzz")
}

func TestInstanceCopy(t *testing.T) {
	t.Parallel()
	devtest.NewImageUser(t).Expect(`id=$(skerry instance start --image busybox:1)
		mkdir -p src/empty; head -c 1200000 /dev/urandom > src/big; chmod 755 src/big; ln -s /etc/passwd src/link; : > src/zero
		skerry instance cp src $id:/srv/app; skerry instance cp src $id:/srv/app; skerry instance cp src/big src/zero $id:/two/
		echo piped | skerry instance cp --user app - $id:/home/app/f
		skerry instance ls $id:/srv/app | awk '{ print $1, $2, $7 }'
		skerry instance cp $id:/srv/app/src copy; diff -r --no-dereference src copy
		skerry instance cp $id:/two/. copy; skerry instance cp $id:/two/big $id:/two/zero more/; cmp src/big more/big; stat -c %a more/big
		skerry instance cp $id:/home/app/f -
		fails skerry instance cp $id:/absent more/big; cmp src/big more/big
		fails skerry instance cp src copy
		fails skerry instance cp --user app src $id:/tests
		skerry instance pause $id; fails skerry instance cp src $id:/tests`,
		"file 0755 big\ndirectory 0755 empty\nsymlink 0777 link\ndirectory 0755 src\nfile 0644 zero\n755\npiped\n125 ", "NOT_FOUND", "125 skerry: either",
		"--user root", "125 skerry: instance in_")
}

func TestInstanceCopyRenewsTimesInOrder(t *testing.T) {
	t.Parallel()
	devtest.NewImageUser(t).Expect(`id=$(skerry instance start --image busybox:1)
		mkdir src; touch -d 2001-01-01 src/out; touch -d 2002-01-01 src/in; touch -d 2020-01-01 built
		skerry instance cp src $id:/src
		skerry sh --instance $id 'cd /src; test $(stat -c %Y out) -gt 1600000000 && ls -t | xargs echo there; touch -t 200101010000 out'
		skerry instance cp $id:/src back; ls -t built back/* | xargs echo here`,
		"there in out\n", "here back/in back/out built\n")
}

func TestInstanceTerminalAndPort(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	id := u.Shell("skerry instance start --image busybox:1")
	as := []string{"--endpoint", u.Ready.Endpoint, "--token", u.Token}
	c := u.NewConsole(append(as, "sh", "-it", "--instance", id)...)
	c.Await("#")
	c.Write("stty size; httpd -p 8080 -h /etc; exit 3\n")
	c.Await("30 100")
	if code := c.End(); code != 3 {
		t.Errorf("exit code %d: %s", code, c.Text())
	}
	address, forward, said := u.ForwardTo(id, "0:8080", as...)
	res, err := http.Get("http://" + address + "/os-release")
	if err != nil {
		t.Fatal(err, said.Text())
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); string(body) != "ID=imagetest\n" {
		t.Errorf("got %q", body)
	}
	u.Shell("skerry instance stop " + id)
	u.Eventually("forwarding ends", func() bool { return strings.Contains(said.Text(), "instance "+id+" has ended") })
	if err := forward.Wait(); err != nil {
		t.Error(err)
	}
}
