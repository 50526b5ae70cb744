package envmgrtest

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
)

// EmptyDefaultIndex makes an empty index on loopback the default of pip for this
// process and its children, so that a request without an index stays on the host.
// Call it from TestMain. The index lives as long as the process.
func EmptyDefaultIndex() error {
	index := httptest.NewServer(http.NotFoundHandler())
	return errors.Join(os.Setenv("PIP_INDEX_URL", index.URL+"/simple"), os.Unsetenv("PIP_EXTRA_INDEX_URL"), os.Setenv("PIP_CONFIG_FILE", os.DevNull))
}
