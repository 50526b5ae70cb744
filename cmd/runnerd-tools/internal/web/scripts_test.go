package web

import (
	"net/url"
	"strings"
	"testing"
)

func TestFormulasKeepTheirMeaning(t *testing.T) {
	for source, want := range map[string]string{
		`10<sup>6</sup>`: "10^{6}",
		`10<span style="font-size: 70%; vertical-align: super">6</span>`:     "10^{6}",
		`<math><msup><mn>10</mn><mn>6</mn></msup></math>`:                    "10^{6}",
		`<math><msubsup><mi>x</mi><mn>1</mn><mn>2</mn></msubsup></math>`:     "x_{1}^{2}",
		`<math><mn>2</mn><mfrac><mn>1</mn><mn>3</mn></mfrac></math>`:         "2(1)/(3)",
		`<math><mn>3</mn><msqrt><mn>2</mn></msqrt></math>`:                   "3sqrt(2)",
		`<math><mtr><mtd><mn>1</mn></mtd><mtd><mn>0</mn></mtd></mtr></math>`: "1 0",
	} {
		page := "<title>Counts</title><article><p>" + strings.Repeat("The sample was counted again. ", 30) + "It has " + source + " cells.</p></article>"
		_, got, err := toMarkdown(page, &url.URL{Scheme: "https", Host: "example.org"})
		if err != nil || !strings.Contains(strings.ReplaceAll(got, `\`, ""), want) {
			t.Errorf("%s: %q, %v", source, got[max(0, len(got)-60):], err)
		}
	}
}
