package containers

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
)

func (s *site) wantListed(query, want string) {
	s.t.Helper()
	var names []string
	for _, c := range decode[[]container.Summary](s, s.call("GET /containers/json?"+query, "", http.StatusOK)) {
		names = append(names, c.Names...)
	}
	s.equal(query, strings.Join(names, " "), want)
}

func TestARefusedContainerIsNotCreated(t *testing.T) {
	for config, want := range map[string]string{
		`"Entrypoint":[""]`:                                        "no command specified",
		`"WorkingDir":"here"`:                                      "absolute path",
		`"Labels":{"skerry.chips":"both"}`:                         "skerry.chips",
		`"StopSignal":"NONE"`:                                      "invalid signal",
		`"HostConfig":{"Privileged":true}`:                         "--privileged",
		`"HostConfig":{"NetworkMode":"nowhere"}`:                   "nowhere",
		`"HostConfig":{"SecurityOpt":["no-new-privileges=maybe"]}`: "no-new-privileges=maybe",
		restartPolicy("sometimes", 0):                              "invalid restart policy",
		restartPolicy("always", 3):                                 "invalid restart policy",
		restartPolicy("on-failure", -1):                            "invalid restart policy",
	} {
		runInSite(t, want, func(s *site) {
			s.contains(s.call("POST /containers/create", createBody(config), http.StatusBadRequest), want)
			s.wantListed("all=1", "")
		})
	}
	runInSite(t, "missing image", func(s *site) {
		s.contains(s.call("POST /containers/create", `{"Image":"other"}`, http.StatusNotFound), "No such image")
	})
}

func TestTheInstanceGetsTheContainersSettings(t *testing.T) {
	inSite(t, func(s *site) {
		s.run(`"Env":["A=own"],"User":"ann","HostConfig":{"Memory":8388608,"NanoCpus":1500000000,"NetworkMode":"none"}`)
		s.equal("variables", s.inspect().Config.Env, "[A=own B=image]")
		s.onCluster(func(c *fakeCluster) {
			spec := c.instances[0].Spec
			s.equal("process", []any{spec.Main.Entrypoint, spec.Env, spec.User}, "[[serve] map[A:own] ann]")
			s.equal("resources", []any{spec.Memory, spec.Cpus, spec.Network}, "[8192K 1.5 none]")
		})
	})
}

func TestRestrictionsReachTheInstanceOrAreNamed(t *testing.T) {
	for config, want := range map[string]string{
		`"SecurityOpt":["no-new-privileges"],"PidsLimit":20`:                 "[true 20 false]",
		`"SecurityOpt":["no-new-privileges:true"],"PidsLimit":-1`:            "[true 0 false]",
		`"SecurityOpt":["no-new-privileges","no-new-privileges=false"]`:      "[false 0 false]",
		`"SecurityOpt":["label=disable"],"Init":true,"PidsLimit":9999999999`: "[false 4294967295 true]",
	} {
		runInSite(t, want, func(s *site) {
			s.contains(s.call("POST /containers/create", createBody(`"HostConfig":{`+config+`}`), http.StatusCreated), `"Warnings":[]`)
			s.run(`"HostConfig":{` + config + `}`)
			s.onCluster(func(c *fakeCluster) {
				spec := c.instances[0].Spec
				s.equal("restrictions", []any{spec.NoNewPrivileges, spec.MaxProcesses, *spec.Init}, want)
			})
		})
	}
	for option, want := range map[string]string{"apparmor=strict": "apparmor=strict", `seccomp={\"defaultAction\":1}`: "seccomp=PROFILE"} {
		runInSite(t, want, func(s *site) {
			s.contains(s.call("POST /containers/create", createBody(`"HostConfig":{"SecurityOpt":["`+option+`"]}`), http.StatusCreated), want)
		})
	}
}

func TestNamesAndFilters(t *testing.T) {
	inSite(t, func(s *site) {
		s.run(`"Labels":{"role":"db"}`)
		s.end(exited(3))
		s.call("POST /containers/create?name=box", createBody(), http.StatusConflict)
		s.do("rename?name=old")
		advance(time.Second)
		s.run()
		s.call("POST @/rename?name=old", "", http.StatusConflict)
		s.contains(s.call("GET /containers/"+s.inspect().ID[:shortID]+"/json", "", http.StatusOK), `"/box"`)
		s.wantListed("", "/box")
		s.wantListed("limit=1", "/box")
		for filter, want := range map[string]string{
			`{"label":["role=db"]}`:  "/old",
			`{"status":["running"]}`: "/box",
			`{"exited":["3"]}`:       "/old",
			`{"exited":["0"]}`:       "",
			`{"since":["old"]}`:      "/box",
			`{"ancestor":["app"]}`:   "/box /old",
		} {
			s.wantListed("all=1&filters="+url.QueryEscape(filter), want)
		}
	})
}
