package devtest

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/testkit/condition"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// cold is the condition cold: the test's runners load every image on demand from a lender.
//
// An upload that names no runner goes to the lender, and only the lender may pull from registries.
type cold struct {
	cluster cluster
	lender  *lender
	// backgroundCopy lets images become complete while they are in use. Half of the tests have it.
	backgroundCopy bool
}

func newCold(c cluster, l *lender, random *rand.Rand) *cold {
	return &cold{cluster: c, lender: l, backgroundCopy: random.IntN(2) == 0}
}

func (c *cold) runnerEnv() []string {
	env := []string{"SKERRY_RUNNERD_IMAGES_ON_DEMAND_MIN_BYTES=0", fmt.Sprint("SKERRY_RUNNERD_IMAGES_BACKGROUND_COPY=", c.backgroundCopy)}
	if c.lender.yielded {
		return env
	}
	return append(env, "SKERRY_RUNNERD_IMAGES_ALLOW=")
}

func (c *cold) beforeCall(call *http.Request) error {
	if call.URL.Path != rpc.ImageServiceUploadImageProcedure || c.lender.yielded {
		return nil
	}
	if err := c.lender.ensure(); err != nil {
		return err
	}
	sendToLender(call)
	return nil
}

// evidence needs both ends: a runner's word that it has borrowed an image, and traffic on the lender's link.
func (c *cold) evidence() string {
	borrowed := strings.Count(c.cluster.runnerLogs(), `msg="image loads on demand"`)
	if borrowed == 0 || c.lender.sent() == 0 {
		return ""
	}
	return fmt.Sprintf("%d images on demand, %d bytes over the slow link, background copy %t", borrowed, c.lender.sent(), c.backgroundCopy)
}

// imageWaitSummary matches the suspected tasks in a listener's summary, if all have only waited for their image.
var imageWaitSummary = regexp.MustCompile(`skerry: \d+ waited long .*\n(  .* image_wait: [^;\n]*\n)+skerry: to list the suspected ones: .*\n`)

// WithoutColdWaits removes the waits for images from the summaries of skerry docker and skerry e2b.
// Under the condition cold, the host's load decides whether a wait is long. Otherwise the output is unchanged.
func WithoutColdWaits(output string) string {
	if activeCondition != condition.Cold {
		return output
	}
	return imageWaitSummary.ReplaceAllString(output, "")
}

// lastLine is a shell command that prints the last line of its input. Under the condition cold, it skips
// the note that a command which was cut off had waited long for its image, because that depends on the host's load.
func lastLine() string {
	if activeCondition != condition.Cold {
		return "tail -n 1"
	}
	return `{ grep -av '^skerry: image_wait: [^;]*$' | tail -n 1; }`
}

// sendToLender makes the first message of an upload name the lender, unless it names another runner.
// The message is read when the call is forwarded, so a slow client does not hold the gate.
func sendToLender(call *http.Request) {
	body, isJSON := call.Body, strings.Contains(call.Header.Get("Content-Type"), "json")
	rewritten, w := io.Pipe()
	go func() {
		err := rewriteFirst(w, body, isJSON)
		if err == nil {
			_, err = io.Copy(w, body)
		}
		w.CloseWithError(err)
	}()
	call.Body = rewritten
	call.ContentLength = -1
	call.Header.Del("Content-Length")
}

// rewriteFirst copies one message of a Connect stream, which follows a byte of flags and its length.
func rewriteFirst(to io.Writer, from io.Reader, isJSON bool) error {
	const compressed = 1
	var prefix [5]byte
	if _, err := io.ReadFull(from, prefix[:]); err != nil {
		return err
	}
	data := make([]byte, binary.BigEndian.Uint32(prefix[1:]))
	_, err := io.ReadFull(from, data)
	if err == nil && prefix[0]&compressed != 0 {
		data, err = gunzip(data)
	}
	if err == nil {
		data, err = withLender(data, isJSON)
	}
	if err != nil {
		return err
	}
	_, err = to.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data))), data...))
	return err
}

func gunzip(data []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func withLender(message []byte, isJSON bool) ([]byte, error) {
	unmarshal, marshal := proto.Unmarshal, proto.Marshal
	if isJSON {
		unmarshal, marshal = protojson.Unmarshal, protojson.Marshal
	}
	var req skerryv1.UploadImageRequest
	if err := unmarshal(message, &req); err != nil {
		return nil, err
	}
	if req.GetRunner() == "" {
		req.Runner = lenderName
	}
	return marshal(&req)
}
