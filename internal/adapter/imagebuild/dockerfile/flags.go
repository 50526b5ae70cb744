package dockerfile

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// maxSecret is BuildKit's limit.
const maxSecret = 500 << 10

// ReadArgs reads the values of --build-arg. A name alone takes its value from the environment.
func ReadArgs(flags []string) map[string]string {
	args := map[string]string{}
	for _, flag := range flags {
		if name, value, ok := strings.Cut(flag, "="); ok {
			args[name] = value
		} else if value, ok := os.LookupEnv(name); ok {
			args[name] = value
		}
	}
	return args
}

// Fields parses KEY=VALUE,KEY=VALUE as buildx does. Its errors do not quote the text.
func Fields(text string, keys ...string) (map[string]string, error) {
	list, err := csv.NewReader(strings.NewReader(text)).Read()
	fields := map[string]string{}
	for _, field := range list {
		key, value, ok := strings.Cut(field, "=")
		key = strings.ToLower(key)
		if !ok || !slices.Contains(keys, key) {
			return nil, fmt.Errorf("write KEY=VALUE pairs with the keys %s", strings.Join(keys, ", "))
		}
		fields[key] = value
	}
	return fields, err
}

// ReadSecrets reads the files and variables that the values of --secret name.
func ReadSecrets(flags []string) (map[string][]byte, error) {
	secrets := map[string][]byte{}
	for _, flag := range flags {
		fields, err := Fields(flag, "id", "src", "source", "env", "type")
		if err != nil || fields["id"] == "" || !slices.Contains([]string{"", "file", "env"}, fields["type"]) {
			return nil, errors.New("--secret: write id=ID,src=FILE or id=ID,env=VARIABLE")
		}
		value, err := readSecret(fields)
		if len(value) > maxSecret {
			err = errors.New("it is over the limit of 500 KiB; use a bind mount")
		}
		if err != nil {
			return nil, fmt.Errorf("--secret %s: %w", fields["id"], err)
		}
		secrets[fields["id"]] = value
	}
	return secrets, nil
}

func readSecret(fields map[string]string) ([]byte, error) {
	id, source := fields["id"], cmp.Or(fields["src"], fields["source"])
	if _, set := os.LookupEnv(id); fields["env"] != "" || fields["type"] == "env" || source == "" && set {
		return []byte(os.Getenv(cmp.Or(fields["env"], source, id))), nil
	}
	f, err := os.Open(cmp.Or(source, id))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxSecret+1))
}
