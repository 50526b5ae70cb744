// Package yamlkeys sets keys in a YAML file, and keeps its other keys and comments.
package yamlkeys

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/config"
	"skerry.internal/internal/base/lazyre"
)

// Set returns text with new values for dotted keys. A part in brackets, as in a.[b.c], may contain dots.
func Set(text []byte, keys map[string]any) ([]byte, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return nil, err
	}
	if len(doc.Content) == 0 { // nothing but comments
		doc = yaml.Node{Kind: yaml.DocumentNode, HeadComment: string(bytes.TrimSpace(text)), Content: []*yaml.Node{{}}}
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		node := doc.Content[0]
		for _, name := range keyPart().FindAllString(key, -1) {
			node = child(node, strings.Trim(name, "[]"))
		}
		old := *node
		if err := node.Encode(keys[key]); err != nil {
			return nil, err
		}
		node.LineComment, node.Anchor = old.LineComment, old.Anchor
		if node.Kind == yaml.SequenceNode {
			node.Style = yaml.FlowStyle
		}
	}
	var out bytes.Buffer
	err := config.Print(&out, &doc)
	return out.Bytes(), err
}

// child returns the value of name in a mapping, adding it if it is missing.
func child(parent *yaml.Node, name string) *yaml.Node {
	parent.Kind, parent.Tag = yaml.MappingNode, ""
	for pair := range slices.Chunk(parent.Content, 2) {
		if pair[0].Value == name {
			return pair[1]
		}
	}
	value := &yaml.Node{}
	parent.Content = append(parent.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, value)
	return value
}

var keyPart = lazyre.New(`\[[^\]]*\]|[^.]+`)
