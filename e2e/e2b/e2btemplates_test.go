package e2b

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// e2bBuild is a template's build, which the test drives as the SDKs do.
type e2bBuild struct {
	devtest.E2BAPI
	TemplateID, BuildID string
}

type e2bBuildStatus struct {
	Status     string
	LogEntries []struct{ Message string }
	Reason     struct{ Message, Step string }
	log        string
}

func register(a devtest.E2BAPI, body string) e2bBuild {
	a.T.Helper()
	b := devtest.Decoded[e2bBuild](a.T, control(a, http.StatusAccepted, "POST /v3/templates", body))
	b.E2BAPI = a
	return b
}

func (b e2bBuild) path() string { return "/templates/" + b.TemplateID + "/builds/" + b.BuildID }

// recipe returns a start request. A step is its type and arguments, separated by |, and its files have the hash "f1".
func recipe(fields string, steps ...string) string {
	var all []map[string]any
	for _, step := range steps {
		words := strings.Split(step, "|")
		kind, force := strings.CutSuffix(words[0], "!")
		all = append(all, map[string]any{"type": kind, "args": words[1:], "force": force, "filesHash": "f1"})
	}
	text, _ := json.Marshal(all)
	return fmt.Sprintf(`{%s, "steps": %s}`, fields, text)
}

func (b e2bBuild) begin(body string) e2bBuild {
	b.T.Helper()
	control(b.E2BAPI, http.StatusAccepted, "POST /v2"+b.path(), body)
	return b
}

// until reads the log by offset until done is true.
func (b e2bBuild) until(done func(e2bBuildStatus) bool) (s e2bBuildStatus) {
	b.T.Helper()
	offset, log := 0, ""
	b.D.Eventually("the build progresses", func() bool {
		s = devtest.Decoded[e2bBuildStatus](b.T, control(b.E2BAPI, http.StatusOK, fmt.Sprintf("GET %s/status?logsOffset=%d", b.path(), offset), ""))
		for _, e := range s.LogEntries {
			offset, log = offset+1, log+e.Message+"\n"
		}
		s.log = log
		return done(s)
	})
	return s
}

func (b e2bBuild) ends(status string) e2bBuildStatus {
	b.T.Helper()
	s := b.until(func(s e2bBuildStatus) bool { return s.Status != "building" })
	if s.Status != status {
		b.T.Fatalf("the build is %s, want %s: %v\n%.3000s", s.Status, status, s.Reason, s.log)
	}
	return s
}

func says(a devtest.E2BAPI, status int, route, body string, parts ...string) {
	a.T.Helper()
	got := control(a, status, route, body)
	for _, part := range parts {
		if !strings.Contains(got, part) {
			a.T.Errorf("%s %s: got %s, want %s in it", route, body, got, part)
		}
	}
}

func stepInstances(a devtest.E2BAPI) int {
	return len(devtest.Succeed(a.T, a.API().ListInstances, &skerryv1.ListInstancesRequest{Labels: map[string]string{"build": "step"}}).Instances)
}

const fromBox = `"fromImage": "box"`

func newTemplateSite(t *testing.T) devtest.E2BAPI {
	a := devtest.NewE2B(t, "{}", "templates: {base: {image: box, start: 'echo base >/tmp/started', ready: 'test -s /tmp/started'}, bare: {}}")
	a.Load("box", imagetest.Bash(t))
	return a
}

func TestE2BTemplateSteps(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	b := register(a, `{"name": "App", "cpuCount": 1, "memoryMB": 512}`)
	link := devtest.Decoded[struct{ URL string }](t, control(a, http.StatusCreated, "GET /templates/app/files/f1", ""))
	put, archive := "PUT "+strings.TrimPrefix(link.URL, a.Base()), imagetest.Tar(t, imagetest.Text("src/tool", 0o644, "echo $GREETING"), imagetest.Symlink("src/link", "tool"))
	want(a, http.StatusUnauthorized, put+"x", string(archive))
	want(a, http.StatusBadRequest, put, string(archive[:515]))
	want(a, http.StatusBadRequest, put, string(bytes.Repeat([]byte("no archive"), 100)))
	says(a, http.StatusCreated, "GET /templates/app/files/f1", "", `"present":false`)
	want(a, http.StatusOK, put, string(imagetest.Gzip(t, archive)))
	says(a, http.StatusCreated, "GET /templates/app/files/f1", "", `"present":true`)

	body := recipe(fromBox+`, "startCmd": "echo $GREETING >/tmp/started", "readyCmd": "test -s /tmp/started"`,
		"RUN|echo $USER $PWD >first; echo shown", "COPY|src/tool|mine||", "COPY|./src|/all||", "COPY|src/*|/globbed|app|",
		`ENV|GREETING|it's "$IMAGE" \n$(date)|PATH|/opt/x:$PATH`, "COPY|src/tool|/opt/x/|root|0755", "USER|new", "WORKDIR|/srv/$IMAGE", "RUN|tool >made", "RUN|id -u >/by|root")
	if s := b.begin(body).begin(body).ends("ready"); strings.Count(s.log, "\nshown\n") != 1 {
		t.Errorf("the log is:\n%s", s.log)
	}
	says(b.E2BAPI, http.StatusBadRequest, "POST /v2"+b.path(), recipe(fromBox), "other steps")
	const greeting = `it's "busybox" \n$(date)` + "\n"
	s := create(a, `{"templateID": "app"}`)
	s.prints("echo $USER $PWD; cat /home/user/first made /tmp/started /by; readlink /all/link; ls /globbed", "new /srv/busybox\nuser /home/user\n"+greeting+greeting+"0\ntool\nlink\ntool\n")
	if in := s.instance().Get(); in.Spec.Cpus != 1 || in.Spec.Memory != "512M" {
		t.Errorf("%v", in)
	} else if in.RootMode == "range" {
		s.prints("stat -c '%U %a' /home/user/mine /globbed/tool /opt/x/tool .", "user 644\napp 644\nroot 755\nnew 755\n")
	}

	if s := register(a, `{"name": "missing"}`).begin(recipe(fromBox, "COPY|other|/")).ends("error"); !strings.Contains(s.Reason.Message, "resolve_symlinks") {
		t.Errorf("%v", s.Reason)
	}
	register(a, `{"name": "child"}`).begin(recipe(`"fromTemplate": "app"`, "RUN|cp made copied")).ends("ready")
	create(a, `{"templateID": "child"}`).prints("cat copied /tmp/started", greeting+greeting)
	register(a, `{"name": "default"}`).begin(recipe(`"fromImage": "e2bdev/base"`)).ends("ready")
	create(a, `{"templateID": "default"}`).prints("echo $USER $PWD; cat /tmp/started", "user /home/user\nbase\n")

	// Without a working directory, a command starts in its own user's home, as a relative file's path does.
	for template, want := range map[string]string{"base": "/root\n", "default": "/root\n", "app": "/srv/busybox\n"} {
		s := create(a, `{"templateID": "`+template+`"}`)
		s.prints("pwd", want, "Authorization", "Basic cm9vdDo=")
		control(a, http.StatusCreated, "POST /sandboxes/"+s.SandboxID+"/snapshots", `{"name": "copy"}`)
		create(a, `{"templateID": "copy"}`).prints("pwd", want, "Authorization", "Basic cm9vdDo=")
	}
}

func TestE2BTemplateFailures(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	for _, c := range []struct{ body, step, message string }{
		{recipe(`"fromImage": "registry.example/none"`), "base", "images.allow"},
		{recipe(`"fromTemplate": "none"`), "base", "'none' not found"},
		{recipe(`"fromTemplate": "bare"`), "base", "has no image"},
		{recipe(fromBox, "ENV|A|1", "RUN|exit 3"), "2", "exited with code 3"},
		{recipe(fromBox, "RUN|wget http://127.0.0.1:9"), "1", "give the E2B listener a network policy"},
		{recipe(fromBox, "COPY|a|/a"), "1", "not uploaded"},
		{recipe(fromBox, "ENV|A|${"), "1", "missing '}'"},
	} {
		b := register(a, `{"name": "bad"}`).begin(c.body)
		if s := b.ends("error"); s.Reason.Step != c.step || !strings.Contains(s.Reason.Message, c.message) {
			t.Errorf("%s: %v", c.body, s.Reason)
		}
		says(a, http.StatusNotFound, "POST /v2/sandboxes", `{"templateID": "bad:`+b.BuildID+`"}`, "does not exist")
	}
	control(a, http.StatusNotFound, "GET /templates/bad/tags", "")
	control(a, http.StatusNotFound, "GET /templates/aliases/bad", "")
	if n := stepInstances(a); n > 0 {
		t.Errorf("%d instances are left", n)
	}

	b := register(a, `{"name": "loud"}`)
	for body, want := range map[string]string{
		`{}`: "fromImage", recipe(fromBox + `, "fromImageRegistry": {"type": "aws"}`): "fromImageRegistry", recipe(fromBox, "EXPOSE|80"): "EXPOSE",
		recipe(fromBox, "RUN"): "steps[0]", recipe(fromBox, "ENV|A"): "pairs", recipe(fromBox, "COPY|a|b||9"): "octal",
	} {
		says(a, http.StatusBadRequest, "POST /v2"+b.path(), body, want)
	}
	for body, want := range map[string]string{`{"name": "a/b"}`: "name:", `{"name": "a:-"}`: "not a tag", `{"name": "a", "minFreeDiskMb": 1}`: "minFreeDiskMb", `{"name": "a:` + b.BuildID + `"}`: "build's id"} {
		says(a, http.StatusBadRequest, "POST /v3/templates", body, want)
	}
	s := b.begin(recipe(fromBox, `RUN|for i in $(seq 5000); do printf '<\1\377 %s\n' $i; done; false`)).ends("error")
	if !strings.Contains(s.log, " 1\n") || !strings.Contains(s.log, " 5000\n") || !strings.Contains(s.log, "lines are omitted") {
		t.Errorf("the log is:\n%s", s.log)
	}
}

func TestE2BSixteenBuildsOfOneTemplate(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	const step = "|cat /proc/sys/kernel/random/uuid >~/id; echo ran"
	var builds []e2bBuild
	for range 16 {
		builds = append(builds, register(a, `{"name": "app:v1"}`))
	}
	for _, b := range builds {
		b.begin(recipe(fromBox, "RUN"+step))
	}
	runs := 0
	for _, b := range builds {
		runs += strings.Count(b.ends("ready").log, "\nran\n")
	}
	if runs != 1 {
		t.Errorf("the step ran %d times", runs)
	}
	for _, b := range builds {
		create(a, `{"templateID": "app:`+b.BuildID+`"}`).prints("wc -l <id", "1\n")
	}
	for _, forced := range []string{recipe(fromBox, "RUN!"+step), recipe(fromBox+`, "force": true`, "RUN"+step)} {
		if log := register(a, `{"name": "app:v1"}`).begin(forced).ends("ready").log; !strings.Contains(log, "\nran\n") {
			t.Errorf("%s:\n%s", forced, log)
		}
	}
}

func TestE2BTemplateTags(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	first, second := register(a, `{"name": "app", "tags": ["v1", "default"]}`), register(a, `{"name": "app"}`)
	first.begin(recipe(fromBox, "ENV|V|1")).ends("ready")
	second.begin(recipe(fromBox, "ENV|V|2")).ends("ready")
	register(a, `{"name": "app2"}`).begin(recipe(fromBox)).ends("ready")
	says(a, http.StatusCreated, "POST /templates/tags", `{"target": "app:v1", "tags": ["Stable"]}`, first.BuildID)
	control(a, http.StatusNoContent, "DELETE /templates/tags", `{"name": "app", "tags": ["v1"]}`)
	control(a, http.StatusNotFound, "POST /templates/tags", `{"target": "app:v1", "tags": ["x"]}`)
	type tag struct{ Tag, BuildID string }
	if got := devtest.Decoded[[]tag](t, control(a, http.StatusOK, "GET /templates/app/tags", "")); !slices.Equal(got, []tag{{"default", second.BuildID}, {"stable", first.BuildID}}) {
		t.Errorf("%v", got)
	}
	create(a, `{"templateID": "app:stable"}`).prints("echo $V", "1\n")
	says(a, http.StatusOK, "GET /templates/aliases/base", "", `"public":true`)
	says(a, http.StatusOK, "GET /v2/templates/app", "", second.BuildID)
	says(a, http.StatusOK, "GET /v2/templates?limit=1&nextToken=1", "", `"aliases":["app2"]`, `"envdVersion"`, `"diskSizeMB"`)
	if got := devtest.Decoded[[]tag](t, control(a, http.StatusOK, "GET /templates/app/builds?tags=stable&statuses=ready", "")); len(got) != 1 || got[0].BuildID != first.BuildID {
		t.Errorf("%v", got)
	}

	other := a
	_, other.Token = a.D.Agent("bob")
	says(other, http.StatusOK, "GET /v2/templates", "", "[]")
	for _, route := range []string{"GET /templates/aliases/app", "GET " + first.path() + "/status", "DELETE /templates/app"} {
		control(other, http.StatusNotFound, route, "")
	}

	running := create(a, `{"templateID": "app"}`)
	control(a, http.StatusNoContent, "DELETE /templates/app", "")
	running.prints("echo $V", "2\n")
	control(a, http.StatusNotFound, "DELETE /templates/app", "")
	control(a, http.StatusNotFound, "POST /v2/sandboxes", `{"templateID": "app:`+first.BuildID+`"}`)
	control(a, http.StatusOK, "GET /templates/aliases/app2", "")
}

func TestE2BSnapshots(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	for _, template := range []string{"base", "bare"} {
		s := create(a, `{"templateID": "`+template+`", "envVars": {"A": "1"}, "memoryMB": 300}`)
		s.prints("echo kept >file; rm -f /tmp/started", "")
		route := "POST /sandboxes/" + s.SandboxID + "/snapshots"
		says(a, http.StatusBadRequest, route, `{"memory": true}`, "memory is not supported")
		id := devtest.Decoded[struct{ SnapshotID string }](t, control(a, http.StatusCreated, route, "")).SnapshotID
		says(a, http.StatusCreated, route, `{"name": "named:`+template+`"}`, `"named:`+template+`"`)
		restored := create(a, `{"templateID": "`+id+`"}`)
		restored.prints("cat file; echo $A; cat /tmp/started 2>/dev/null; true", map[string]string{"base": "kept\n1\nbase\n", "bare": "kept\n1\n"}[template])
		if in := restored.instance().Get(); in.Spec.Memory != "300M" {
			t.Errorf("%v", in)
		}
		if got := devtest.Decoded[[]any](t, control(a, http.StatusOK, "GET /snapshots?sandboxID="+s.SandboxID, "")); len(got) != 2 {
			t.Errorf("%v", got)
		}
		control(a, http.StatusNoContent, "DELETE /templates/"+id, "")
		control(a, http.StatusNotFound, "DELETE /templates/"+id, "")
	}
	control(a, http.StatusNoContent, "DELETE /templates/named:base", "")
	says(a, http.StatusOK, "GET /snapshots?name=named", "", `[{"snapshotID":"named:bare","names":["named:bare"]}]`)
	control(a, http.StatusNotFound, "POST /sandboxes/none/snapshots", "")
}
