package daemon

import (
	"io"
	"log/slog"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/config"
	"skerry.internal/internal/telemetry/mask"
)

var (
	urlUser = regexp.MustCompile(`://[^\s"]*@`)
	urlPath = regexp.MustCompile(`(://[^\s"/?#]*[/?#])[^\s"]+`)
)

// redactURLs keeps only the scheme and host of each URL. Webhooks and conda channels
// have their credentials in the path.
func redactURLs(text string) string {
	text = urlUser.ReplaceAllString(text, "://"+mask.Redacted+"@")
	return urlPath.ReplaceAllString(text, "${1}"+mask.Redacted)
}

func redact(text string) string { return strings.ToValidUTF8(mask.Text(redactURLs(text)), "?") }

// writeRedacted prints a configuration without its credentials.
func writeRedacted(w io.Writer, cfg any) error {
	var root yaml.Node
	if err := root.Encode(cfg); err != nil {
		return err
	}
	redactNode(&root, "", false)
	return config.Print(w, &root)
}

// redactNode hides every string if opaque is set, and otherwise what looks like a
// credential. The variables and arguments of operators' programs can hold anything.
func redactNode(n *yaml.Node, key string, opaque bool) {
	switch n.Kind {
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			redactNode(n.Content[i+1], n.Content[i].Value, opaque || key == "env" || key == "headers" && n.Content[i].Value == "prefix")
		}
	case yaml.SequenceNode:
		for i, item := range n.Content {
			redactNode(item, key, opaque || key == "command" && i > 0)
		}
	default:
		hidden := mask.Attr(nil, slog.String(key, redactURLs(n.Value))).Value.String()
		if opaque {
			hidden = mask.Redacted
		}
		if n.Value != "" && hidden != n.Value {
			n.SetString(hidden)
		}
	}
}
