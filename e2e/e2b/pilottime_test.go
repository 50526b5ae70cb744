package e2b

import (
	"fmt"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

func TestE2BPromisesNoTimeBeyondItsPilot(t *testing.T) {
	t.Parallel()
	end := time.Now().Add(30 * time.Minute).UTC()
	a := devtest.NewE2B(t, fmt.Sprintf("pilot: {expires: %q, handover: 1m}", end.Format(time.RFC3339)), "")
	path, cutoff := "/sandboxes/"+create(a, "{}").SandboxID, end.Add(-time.Minute).Format(time.RFC3339)
	devtest.WantTexts(t, control(a, 400, "POST "+path+"/timeout", `{"timeout":3600}`), "its pilot ends at "+cutoff)
	control(a, 204, "POST "+path+"/timeout", `{"timeout":600}`)
	control(a, 200, "POST "+path+"/connect", `{"timeout":3600}`)
	devtest.WantTexts(t, control(a, 200, "GET "+path, ""), `"endAt":"`+cutoff)
}
