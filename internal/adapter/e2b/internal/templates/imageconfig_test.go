package templates

import (
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestHarborKeepsTheImagesWorkdir(t *testing.T) {
	const first, last = "USER root,WORKDIR /,", "RUN " + harborStep
	for name, c := range map[string]struct{ steps, want string }{
		"docker_image":     {first + last, "/app"},
		"no WORKDIR":       {first + "RUN make,USER user,WORKDIR /home/user,USER root,WORKDIR /," + last, "/app /home/user /app"},
		"its own WORKDIR":  {first + "RUN make,WORKDIR /srv," + last, "/app /srv"},
		"WORKDIR /":        {first + "USER app,WORKDIR /," + last, "/app /"},
		"relative WORKDIR": {first + "WORKDIR src," + last, "/ src"},
		"not Harbor":       {first + "RUN make", "/"},
	} {
		t.Run(name, func(t *testing.T) {
			var r recipe
			for text := range strings.SplitSeq(c.steps, ",") {
				kind, argument, _ := strings.Cut(text, " ")
				r.Steps = append(r.Steps, step{Type: kind, Args: []string{argument}})
			}
			r.Steps = r.keepWorkdir("/app")
			var dirs []string
			for _, s := range r.Steps {
				if s.Type == "WORKDIR" {
					dirs = append(dirs, s.Args[0])
				}
			}
			warnings := r.ignored(&skerryv1.ImageConfig{Workdir: "/app"})
			if got := strings.Join(dirs, " "); got != c.want || (len(warnings) == 0) != strings.Contains(c.want, "/app") {
				t.Errorf("got %s and %q, want %s", got, warnings, c.want)
			}
		})
	}
}

func TestIgnoredSettingsAreNamed(t *testing.T) {
	type config = skerryv1.ImageConfig
	for _, c := range []struct {
		image       *config
		start, want string
	}{
		{&config{Cmd: []string{"bash"}, User: "root", Workdir: "/"}, "", ""},
		{&config{Cmd: []string{"nginx"}}, "", `CMD "nginx"`},
		{&config{Cmd: []string{"nginx"}}, "other", ""},
		{&config{Entrypoint: []string{"/init"}, Cmd: []string{"db"}}, "db", `ENTRYPOINT "/init db"`},
		{&config{Entrypoint: []string{"/init"}}, "/init db", ""},
		{&config{User: "app"}, "", `USER "app"`},
		{&config{OnBuild: []string{"RUN make"}}, "", `ONBUILD "RUN make"`},
	} {
		got := strings.Join(recipe{Start: c.start}.ignored(c.image), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%v: got %q, want %q", c.image, got, c.want)
		}
	}
}
