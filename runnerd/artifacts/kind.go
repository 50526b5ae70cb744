package artifacts

import (
	"cmp"
	"path"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// shown is what a text file is by its name.
type shown struct{ media, preview string }

// byExtension has the kinds of text files that their bytes don't tell.
var byExtension = map[string]shown{
	".md": {"text/markdown; charset=utf-8", skerryv1.PreviewMarkdown}, ".markdown": {"text/markdown; charset=utf-8", skerryv1.PreviewMarkdown},
	".csv": {"text/csv; charset=utf-8", skerryv1.PreviewTable}, ".tsv": {"text/tab-separated-values; charset=utf-8", skerryv1.PreviewTable},
	".ipynb": {"application/x-ipynb+json", skerryv1.PreviewNotebook},
	".svg":   {"image/svg+xml", skerryv1.PreviewImage},
	".pdb":   {"chemical/x-pdb", skerryv1.PreviewStructure}, ".ent": {"chemical/x-pdb", skerryv1.PreviewStructure},
	".cif": {"chemical/x-cif", skerryv1.PreviewStructure}, ".mmcif": {"chemical/x-mmcif", skerryv1.PreviewStructure},
	".sdf": {"chemical/x-mdl-sdfile", skerryv1.PreviewStructure}, ".mol": {"chemical/x-mdl-molfile", skerryv1.PreviewStructure},
	".mol2": {"chemical/x-mol2", skerryv1.PreviewStructure}, ".xyz": {"chemical/x-xyz", skerryv1.PreviewStructure},
	".json": {"application/json", skerryv1.PreviewText}, ".xml": {"text/xml; charset=utf-8", skerryv1.PreviewText},
}

// classify says what a file is and how to show it, from its name and from what
// its first bytes say. Bytes decide: a name makes no text of what is none.
func classify(name, sniffed string, text bool) (media, preview string) {
	if text {
		if kind, ok := byExtension[strings.ToLower(path.Ext(name))]; ok {
			_, charset, _ := strings.Cut(sniffed, "charset=")
			return strings.Replace(kind.media, "utf-8", cmp.Or(charset, "utf-8"), 1), kind.preview
		}
		return sniffed, skerryv1.PreviewText
	}
	switch {
	case strings.HasPrefix(sniffed, "image/"):
		return sniffed, skerryv1.PreviewImage
	case sniffed == "application/pdf":
		return sniffed, skerryv1.PreviewPDF
	}
	return sniffed, skerryv1.PreviewBinary
}
