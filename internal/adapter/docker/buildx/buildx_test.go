package buildx

import (
	"encoding/json"
	"io"
	"os"
	"strings"
	"testing"
)

func TestSetupKeepsTheUsersConfiguration(t *testing.T) {
	user, dir := t.TempDir(), t.TempDir()
	const config = `{"cliPluginsExtraDirs":["/extra"],"psFormat":"x"}`
	os.WriteFile(user+"/config.json", []byte(config), 0o600)
	os.MkdirAll(user+"/cli-plugins/docker-compose", 0o700)
	t.Setenv("DOCKER_CONFIG", user)
	for range 2 { // the second time, the shell has the first one's variables
		variables, err := Setup(dir, func(texts ...string) { t.Error(texts) })
		if err != nil {
			t.Fatal(err)
		}
		own := variables["DOCKER_CONFIG"]
		t.Setenv("DOCKER_CONFIG", own)
		copied, _ := os.ReadFile(own + "/config.json")
		original, _ := os.ReadFile(user + "/config.json")
		_, err = os.Stat(own + "/cli-plugins/docker-compose")
		if err != nil || string(original) != config || string(copied) != strings.Replace(config, "[", `["`+own+`/skerry-plugins",`, 1) {
			t.Errorf("got %s from %s, and %v", copied, original, err)
		}
	}
}

func TestOptionsAreRefusedByName(t *testing.T) {
	t.Setenv("DOCKER_HOST", "unix://"+t.TempDir()+"/absent")
	for args, want := range map[string]string{
		"-D buildx build --push .":                     "option push",
		"build --output=type=image,name=a,push=true .": "--output type=image",
		"build -o type=docker,dest=a.tar .":            "--output type=docker",
		"build --platform linux/amd64,linux/arm64 .":   "several platforms",
		"build --cache-from a absent":                  "cache-from has no effect",
		"bake --file -":                                "target a: Skerry does not support the build option ssh",
		"buildx create":                                "docker buildx create",
	} {
		var said strings.Builder
		plan := strings.NewReader(`{"group":{"default":{"targets":["a"]}},"target":{"a":{"ssh":["default="]}}}`)
		if code := Main(t.Context(), strings.Fields(args), plan, io.Discard, &said); code != 1 || !strings.Contains(said.String(), want) {
			t.Errorf("%s: got %d and %q", args, code, said.String())
		}
	}
}

func TestBuildWithoutResultFails(t *testing.T) {
	if id, err := follow(json.NewDecoder(strings.NewReader(`{"stream":"Step 1/2"}`)), io.Discard); err == nil {
		t.Errorf("got the ID %q", id)
	}
}
