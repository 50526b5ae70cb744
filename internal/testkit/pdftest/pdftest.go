// Package pdftest builds small PDF files for tests.
package pdftest

import (
	"fmt"
	"strings"
)

// Text draws ASCII text in 10-point type. y counts from the bottom of the page.
func Text(x, y int, text string) string {
	return fmt.Sprintf("BT /Latin 10 Tf %d %d Td <%x> Tj ET\n", x, y, text)
}

// Chinese draws text in a font that is not embedded, so a reader needs Adobe's character maps.
func Chinese(x, y int, text string) string {
	return fmt.Sprintf("BT /Song 10 Tf %d %d Td <%s> Tj ET\n", x, y, strings.Trim(fmt.Sprintf("%04x", []rune(text)), "[]"))
}

// Image draws a striped bitmap of 32 by 32 pixels.
func Image(x, y, side int) string {
	return fmt.Sprintf("q %d 0 0 %[1]d %d %d cm BI /W 32 /H 32 /BPC 1 /CS /G /F /AHx ID %s> EI Q\n", side, x, y, strings.Repeat("f0", 128))
}

const fonts = `<< /Latin << /Type /Font /Subtype /Type1 /BaseFont /Helvetica >>
/Song << /Type /Font /Subtype /Type0 /BaseFont /STSong-Light /Encoding /UniGB-UCS2-H /DescendantFonts [
<< /Type /Font /Subtype /CIDFontType0 /BaseFont /STSong-Light /CIDSystemInfo << /Registry (Adobe) /Ordering (GB1) /Supplement 2 >> >> ] >> >>`

// Document returns a PDF with the given drawing commands on each page. Pages are 800 points high.
func Document(width int, pages ...string) []byte {
	objects := []string{"<< /Type /Catalog /Pages 2 0 R >>", ""}
	var kids []string
	for _, content := range pages {
		kids = append(kids, fmt.Sprintf("%d 0 R", len(objects)+1))
		objects = append(objects, fmt.Sprintf("<< /Type /Page /Parent 2 0 R /Contents %d 0 R >>", len(objects)+2),
			fmt.Sprintf("<< /Length %d >>\nstream\n%s\nendstream", len(content), content))
	}
	objects[1] = fmt.Sprintf("<< /Type /Pages /Count %d /Kids %v /MediaBox [0 0 %d 800] /Resources << /Font %s >> >>", len(pages), kids, width, fonts)
	pdf, xref := []byte("%PDF-1.4\n"), fmt.Appendf(nil, "xref\n0 %d\n0000000000 65535 f \n", len(objects)+1)
	for i, object := range objects {
		xref = fmt.Appendf(xref, "%010d 00000 n \n", len(pdf))
		pdf = fmt.Appendf(pdf, "%d 0 obj\n%s\nendobj\n", i+1, object)
	}
	return fmt.Appendf(pdf, "%strailer\n<< /Size %d /Root 1 0 R >>\nstartxref\n%d\n%%%%EOF\n", xref, len(objects)+1, len(pdf))
}
