package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// writeOverlay returns a file in dir for go build -overlay. sources has the new text for paths under root.
func writeOverlay(dir, root string, sources map[string][]byte) (string, error) {
	replace := map[string]string{}
	for name, text := range sources {
		file := filepath.Join(dir, fmt.Sprint(len(replace), ".txt"))
		if err := os.WriteFile(file, text, 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(root, name)] = file
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, overlay, 0o644)
}
