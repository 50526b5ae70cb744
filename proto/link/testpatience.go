package link

import (
	"net/http"
	"os"
	"time"
)

// testPatienceEnv makes a coordinator wait an hour for a silent runner. Tests set it, so that a
// runner that they have suspended stays connected however slow the machine is.
const testPatienceEnv = "SKERRY_TEST_KEEP_SILENT_LINKS"

// clientConfig is for the coordinator's end of a link.
func clientConfig() *http.HTTP2Config {
	config := http2Config()
	if os.Getenv(testPatienceEnv) != "" {
		config.PingTimeout = time.Hour
		config.WriteByteTimeout = time.Hour
	}
	return config
}
