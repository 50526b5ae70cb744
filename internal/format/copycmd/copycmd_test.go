package copycmd

import "testing"

type command struct {
	shell string
	argv  []string
}

func (c command) GetShell() string  { return c.shell }
func (c command) GetArgv() []string { return c.argv }

func TestOnlyCopies(t *testing.T) {
	for want, texts := range map[bool][]string{
		true: {"mv run1 final", "mkdir -p final && cp -r run1/* final/", `cp "a b" c; ls`, "git stash pop -q >/dev/null 2>&1", "git -C lab checkout HEAD~ -- f",
			"cat a > b", "cat a>b", "tar -xzf a.tgz", "set -e\ncd lab\n/bin/cp a b\n"},
		false: {"", "true", "python fit.py && mv a b", "cat a b > c", "cat *.csv > all", "cat a >> b", "cat -n a > b", "cat a | sort > b", "cat a | cat - > b", "echo 3 > a; cp a b",
			"cp $(python fit.py) b", "cp `fit` b", "cp <(fit) b", "echo 'x; cat y' > f", "git diff > p", "git stash list > l", "git merge b", "tar czf x.tgz a", "tar --exclude=a -cf b c",
			"./cp a b", "cat /proc/cpuinfo > cpu", "cp /proc/meminfo m", "git"},
	} {
		for _, text := range texts {
			if OnlyCopies(command{shell: text}) != want || OnlyCopies(command{argv: []string{"sh", "-c", text}}) != want {
				t.Errorf("%q: want %v", text, want)
			}
		}
	}
	if !OnlyCopies(command{argv: []string{"cp", "a", "b"}}) || OnlyCopies(command{argv: []string{"python", "cp"}}) {
		t.Error("arguments are misread")
	}
}

func FuzzOnlyCopies(f *testing.F) {
	f.Add("mv a b && cat b > c")
	f.Add("git -C")
	f.Fuzz(func(t *testing.T, text string) {
		OnlyCopies(command{shell: text})
		if OnlyCopies(command{shell: text + "\npython fit.py"}) {
			t.Errorf("%q hides a program", text)
		}
	})
}
