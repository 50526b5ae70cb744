package paper

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	previewSide   = "1400" // pixels: 120 dpi for A4
	minFigureSide = 32     // smaller images are icons and rules
)

func (x *extraction) writePreviews(ctx context.Context) error {
	if len(x.Pages) > maxPreviews {
		x.warn("only the first %d pages have previews", maxPreviews)
	}
	for i := range min(len(x.Pages), maxPreviews) {
		n := strconv.Itoa(i + 1)
		png, err := x.poppler(ctx, "pdftoppm", "-png", "-scale-to", previewSide, "-f", n, "-l", n, x.pdf)
		if err != nil {
			return err
		}
		x.Pages[i].PreviewPath = fmt.Sprintf("pages/page-%04d.png", i+1)
		if err := writeFile(x.dir, x.Pages[i].PreviewPath, png); err != nil {
			return err
		}
	}
	return nil
}

// writeFigures saves the embedded raster images.
func (x *extraction) writeFigures(ctx context.Context) error {
	list, err := x.poppler(ctx, "pdfimages", "-list", x.pdf)
	if err != nil {
		return err
	}
	numbers := x.selectFigures(string(list))
	if len(numbers) == 0 {
		return nil
	}
	raw, err := os.MkdirTemp(x.dir, "")
	if err != nil {
		return err
	}
	lastPage := strconv.Itoa(x.Images[len(x.Images)-1].Page)
	if _, err := x.poppler(ctx, "pdfimages", "-png", "-l", lastPage, x.pdf, raw+"/image"); err != nil {
		return err
	}
	if err := os.Mkdir(filepath.Join(x.dir, "images"), 0o755); err != nil {
		return err
	}
	for i, n := range numbers {
		if err := os.Rename(fmt.Sprintf("%s/image-%03d.png", raw, n), filepath.Join(x.dir, x.Images[i].Path)); err != nil {
			return err
		}
	}
	return os.RemoveAll(raw)
}

// selectFigures records the figures in the output of pdfimages -list and returns their image numbers.
func (x *extraction) selectFigures(list string) (numbers []int) {
	for line := range strings.Lines(list) {
		var f figure
		var number int
		var kind string
		if _, err := fmt.Sscan(line, &f.Page, &number, &kind, &f.Width, &f.Height); err != nil || strings.HasSuffix(kind, "mask") || min(f.Width, f.Height) < minFigureSide {
			continue
		}
		if len(x.Images) == maxFigures {
			x.warn("only the first %d figures were extracted", maxFigures)
			break
		}
		f.Path = fmt.Sprintf("images/figure-%04d-p%d.png", len(x.Images)+1, f.Page)
		x.Images, numbers = append(x.Images, f), append(numbers, number)
	}
	return numbers
}
