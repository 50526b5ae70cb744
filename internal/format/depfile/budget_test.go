package depfile

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
)

// wideUVLock has about 100 ranges of Python, a conflict, and a dependency with n extras.
func wideUVLock(n int) string {
	name := strings.Repeat("n", 250)
	return "version = 1\nrequires-python = '>=3'\nconflicts = [[{package = 'app', extra = 'a'}, {package = 'app', extra = 'b'}]]\n" +
		"[[package]]\nname = 'app'\nsource.virtual = '.'\ndependencies = [\n" + numbered("{name = 'app', marker = \"python_version == '3.%d'\"},\n", 48) +
		"{name = '" + name + "', extra = [" + numbered("'e%d',", n) + "]}]\n" +
		"[[package]]\nname = '" + name + "'\nversion = '1'\nsource.registry = 'https://i.example'\nsdist = {url = 'https://i.example/n-1.zip', hash = 'sha256:aa'}\n"
}

func spent(t *testing.T, text string) int {
	t.Helper()
	p := Request{}.newParser(t.Context(), "f", nil)
	if err := p.parse(text); err != nil {
		t.Fatal(err)
	}
	return p.budget.used
}

func TestI10UVLockIsWalkedOnceForAllRangesOfPython(t *testing.T) {
	wide := wideUVLock(5000)
	narrow := regexp.MustCompile(`'3\.\d+'`).ReplaceAllString(wide, "'3.1'")
	if many, few := spent(t, wide), spent(t, narrow); many > few+few/10 {
		t.Errorf("%d steps for many ranges, %d for few", many, few)
	}
	if used := allocated(func() { spent(t, wide) }); used > 30<<20 {
		t.Errorf("allocated %d MiB", used>>20)
	}
}

func TestI10RepeatedWorkIsLimitedInEachFormat(t *testing.T) {
	long := strings.Repeat("a", 50_000)
	for name, text := range map[string]string{
		"a package that is reached again in each range": strings.Replace(wideUVLock(0), "{name = 'n", numbered("{name = 'x', marker = \"python_version == '3.%d'\"},", 48)+"{name = 'n", 1) +
			"[[package]]\nname = 'x'\nsource.virtual = 'x'\ndependencies = [{name = '" + strings.Repeat("n", 250) + "', extra = [" + strings.Repeat("'e',", 20_000) + "]}]",
		"versions in markers":  "lock-version = '1.0'\nenvironments = [" + numbered(`"python_version == '3a%d'",`, 5000) + "]",
		"names in options":     numbered("--no-binary p%d\n", 900) + "--no-binary " + strings.Repeat("a,", 20_000) + "a",
		"sources of a package": "[project]\ndependencies = ['a ; " + long + "']\n[tool.uv.sources]\na = [" + strings.Repeat("{index = 'i'},", 1000) + "]",
		"an alias for conda":   "dependencies:\n- &a {sel(linux): " + long + "}\n" + strings.Repeat("- *a\n", 1000),
		"an alias for pip":     "dependencies:\n- &a {pip: [" + long + "]}\n" + strings.Repeat("- *a\n", 1000),
	} {
		p := Request{}.newParser(t.Context(), "f", nil)
		p.budget.used = maxWork - 2*len(text) // enough to read each byte once
		err := p.parse(text)
		if e, ok := errors.AsType[*Error](err); !ok || e.At != "f" || !strings.Contains(e.Message, "million steps") {
			t.Errorf("%s: %.200v", name, err)
		}
	}
}

// leavingCaller is cancelled after some calls of Err.
type leavingCaller struct {
	context.Context
	left int
}

func (c *leavingCaller) Err() error {
	c.left--
	if c.left < 0 {
		return context.Canceled
	}
	return nil
}

func TestEveryReaderStopsWhenItsCallerLeaves(t *testing.T) {
	texts := []string{uvLockText, poetryLockText, pixiLockText, pixiText, pixiProjectText, condaLockText, pylockText, explicitText}
	for _, s := range samples {
		texts = append(texts, s.text)
	}
	for _, text := range texts {
		read := func(name string) ([]byte, error) {
			if name == "f" {
				return []byte(forHost.Replace(text)), nil
			}
			return nil, nil
		}
		for calls := 0; ; calls++ {
			ctx := &leavingCaller{t.Context(), calls}
			_, err := Request{}.Parse(ctx, "f", read)
			if ctx.left >= 0 {
				if calls < 2 {
					t.Errorf("%.40q: the context is checked %d times", text, calls)
				}
				break
			}
			if !errors.Is(err, context.Canceled) || ctx.left < -5 {
				t.Fatalf("%.40q, cancelled at check %d: %v after %d more", text, calls, err, -ctx.left)
			}
		}
	}
}
