package paper

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

const manifestName = "manifest.json"

// manifest uses ScienceDiscovery's field names. Its paths are relative to its own directory.
type manifest struct {
	SchemaVersion  int      `json:"schemaVersion"`
	Parser         string   `json:"parser"`
	InputSHA256    string   `json:"inputSha256"`
	PDFBytes       int64    `json:"pdfBytes"`
	PageCount      int      `json:"pageCount"`
	TextCharacters int      `json:"textCharacters"`
	TextPath       string   `json:"textPath"`
	Pages          []page   `json:"pages"`
	Tables         []table  `json:"tables"`
	Images         []figure `json:"images"`
	Warnings       []string `json:"warnings"`
}

type page struct {
	Page           int    `json:"page"`
	TextCharacters int    `json:"textCharacters"`
	NeedsVision    bool   `json:"needsVision"`
	PreviewPath    string `json:"previewPath,omitempty"`
}

type table struct {
	Page    int    `json:"page"`
	Rows    int    `json:"rows"`
	Columns int    `json:"columns"`
	CSVPath string `json:"csvPath"`
}

type figure struct {
	Page   int    `json:"page"`
	Width  int    `json:"width"` // pixels
	Height int    `json:"height"`
	Path   string `json:"path"`
}

func newManifest() manifest {
	return manifest{SchemaVersion: 1, Parser: "poppler", TextPath: "fulltext.md", Tables: []table{}, Images: []figure{}, Warnings: []string{}}
}

func (m *manifest) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(m.Warnings, text) {
		m.Warnings = append(m.Warnings, text)
	}
}

func (m *manifest) save(dir string) error {
	for name, value := range map[string]any{manifestName: m, "tables.json": m.Tables} {
		data, err := json.MarshalIndent(value, "", "  ")
		if err != nil {
			return err
		}
		if err := writeFile(dir, name, append(data, '\n')); err != nil {
			return err
		}
	}
	return nil
}

func writeFile(dir, name string, data []byte) error {
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o644)
}
