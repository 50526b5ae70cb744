package e2b

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
)

//skerry:test exempt=restarted: it calls the API during a build of the E2B listener, which skerry dev would restart too
func TestE2BBuildHasANativeRecord(t *testing.T) {
	t.Parallel()
	a := newTemplateSite(t)
	b := register(a, `{"name": "app"}`)
	says(a, http.StatusOK, "GET /templates/app/builds", "", `"waiting"`, b.BuildID)
	id := regexp.MustCompile(`bd_\w+`).FindString(a.D.Prints(a.Token, `queued +e2b/app:default`, "image", "builds", "list"))
	b.begin(recipe(fromBox, "RUN|echo shown"))
	a.D.Prints(a.Token, `RUN echo shown\nshown\n`, "image", "builds", "logs", "--follow", id)
	says(a, http.StatusOK, "GET "+b.path()+"/status?level=warn", "", "E2B installs")
	says(a, http.StatusOK, "GET "+b.path()+"/status?level=error", "", `"logEntries":[]`)
	control(a, http.StatusNotFound, "GET /templates/other/builds/"+b.BuildID+"/status", "")
	a.D.Prints(a.Token, "deleted", "image", "builds", "delete", id)
	b.ends("ready")

	// Deleting the template stops its builds.
	b = register(a, `{"name": "app"}`).begin(recipe(fromBox, "RUN|while echo tick; do sleep 1; done"))
	b.until(func(s e2bBuildStatus) bool { return strings.Contains(s.log, "\ntick\n") })
	control(a, http.StatusNoContent, "DELETE /templates/app", "")
	a.D.Eventually("no instance is left", func() bool { return stepInstances(a) == 0 })
	control(a, http.StatusNotFound, "GET "+b.path()+"/status", "")
}
