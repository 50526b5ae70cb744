package toolspec

// MaxPaperBytes limits a PDF that is downloaded or extracted.
const MaxPaperBytes = 50 << 20

// Paper is the result of paper_extract_pdf. Paths are relative to the workspace.
type Paper struct {
	ID           string   `json:"paperId"`
	Title        string   `json:"title"`
	Excerpt      string   `json:"excerpt"`
	PDFPath      string   `json:"pdfPath"`
	TextPath     string   `json:"textPath"`
	ManifestPath string   `json:"manifestPath"`
	PageCount    int      `json:"pageCount"`
	TableCount   int      `json:"tableCount"`
	FigureCount  int      `json:"figureCount"`
	NeedsVision  []int    `json:"needsVision"`
	Warnings     []string `json:"warnings"`
	Untrusted    bool     `json:"untrusted"`
}
