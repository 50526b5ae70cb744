package imagestore

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/format/textfile"
)

// login is an entry of the credentials file.
type login struct {
	Auth, Username, Password, IdentityToken, RegistryToken string

	// err is a fault of the entry. It matters only if the registry asks for credentials.
	err error
	// note ends the message of a denial.
	note string
}

// credentialsFile is Docker's config.json or Podman's auth.json.
type credentialsFile struct {
	Auths       map[string]json.RawMessage
	CredsStore  string
	CredHelpers map[string]string
}

func badCredentials(fault string, cause error) error {
	return misconfigured("images.credentials_file", "its registry credentials: "+fault, cause)
}

// readCredentials keeps no error of the decoder, which can quote a secret.
func readCredentials(name string) (file credentialsFile, _ error) {
	if name == "" {
		return file, nil
	}
	data, err := textfile.Read(name)
	if err != nil {
		return file, badCredentials("the file is missing or unreadable", err)
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return file, nil
	}
	var syntax *json.SyntaxError
	switch err := json.NewDecoder(bytes.NewReader(data)).Decode(&file); {
	case errors.As(err, &syntax):
		line := 1 + bytes.Count(data[:min(int(syntax.Offset), len(data))], []byte("\n"))
		return file, badCredentials(fmt.Sprintf("line %d is not valid JSON", line), nil)
	case err != nil:
		return file, badCredentials(`the file is not a complete JSON object with the object "auths"`, nil)
	}
	return file, nil
}

// readLogin returns the entry whose key is the longest match for a repository.
func readLogin(name, host, repository string) (login, error) {
	file, err := readCredentials(name)
	if err != nil {
		return login{}, err
	}
	best, longest := login{note: ", and the runner has no credentials for it"}, 0
	if file.CredsStore != "" || file.CredHelpers[host] != "" {
		best.note = ", and the runner does not run credential helpers"
	}
	for _, key := range slices.Sorted(maps.Keys(file.Auths)) {
		scope := scopeOf(key)
		if !strings.HasPrefix(scopeOf(host)+repository+"/", scope) {
			continue
		}
		exact := key+"/" == scope
		if l := parseLogin(file.Auths[key]); l != (login{}) && (len(scope) > longest || len(scope) == longest && exact) {
			best, longest = l, len(scope)
		}
	}
	return best, nil
}

// scopeOf returns "HOST/" or "HOST/NAMESPACE/" for a key. The path of a URL is no namespace.
func scopeOf(key string) string {
	key = strings.ToLower(strings.TrimSpace(key))
	bare := strings.TrimPrefix(strings.TrimPrefix(key, "https://"), "http://")
	host, namespace, _ := strings.Cut(bare, "/")
	if standard := defaultRegistry(); host == "index."+standard || host == apiHost(standard) {
		host = standard
	}
	if bare != key || namespace == "" || namespace == "v1/" || namespace == "v2/" {
		return host + "/"
	}
	return host + "/" + strings.TrimSuffix(namespace, "/") + "/"
}

func parseLogin(entry json.RawMessage) (l login) {
	if json.Unmarshal(entry, &l) != nil {
		return login{err: badCredentials("the entry for this image is not an object of strings", nil)}
	}
	if l.Auth == "" {
		return l
	}
	pair, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(l.Auth), "="))
	user, password, ok := strings.Cut(string(pair), ":")
	if err != nil || !ok {
		return login{err: badCredentials(`"auth" in the entry for this image is not USER:PASSWORD in base64`, nil)}
	}
	l.Username, l.Password = user, strings.TrimRight(password, "\r\n\x00") // echo adds a newline
	return l
}
