package slurm

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"
)

func TestInvalidProjects(t *testing.T) {
	for _, value := range []string{"[]", `[""]`, `["a b"]`, `["bio*"]`} {
		if _, err := load(t, "pools: {a: {time_limit: 1h, projects: "+value+"}}"); err == nil || !strings.Contains(err.Error(), "pools.a.projects") {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func TestWarningOfOpenPools(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{"account: bio", "account: bio", ""},
		{"account: bio", "account: phys", "pool=a pool=b"},
		{"account: bio, projects: [bio]", "max: 1", "pool=b"},
		{"account: bio, projects: [bio]", `account: phys, projects: ["*"]`, ""},
	} {
		cfg, err := load(t, "pools: {a: {time_limit: 1h, "+c.a+"}, b: {time_limit: 1h, "+c.b+"}}")
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		New(cfg, nil, nil, slog.New(slog.NewTextHandler(&log, nil))).warnOfOpenPools()
		if got := strings.Join(regexp.MustCompile(`pool=\w+`).FindAllString(log.String(), -1), " "); got != c.want {
			t.Errorf("%+v: %s", c, &log)
		}
	}
}
