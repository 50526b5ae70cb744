package toolspec

import (
	"encoding/json"
	"time"
)

// Source has the settings of the worker for one MCP server. Either Command or URL is set.
type Source struct {
	Name    string
	Command []string
	Env     map[string]string
	// SecretVariables and SecretFiles hold values that are removed from results.
	SecretVariables, SecretFiles []string
	Service
	Timeout              time.Duration
	Attribution, License string
}

// SourceNames lists the sources of a runner.
type SourceNames struct {
	Names []string `json:"names"`
}

// SourceCall names a tool of an MCP server, with its arguments.
type SourceCall struct {
	Tool string          `json:"tool" bytes:"256" jsonschema:"Name of the tool on that server."`
	Args json.RawMessage `json:"args,omitempty" jsonschema:"The tool's arguments as an object."`
}

// SourceTool describes a tool of an MCP server.
type SourceTool struct {
	Name        string          `json:"name"`
	Description string          `json:"description"`
	InputSchema json.RawMessage `json:"inputSchema"`
}

// SourceTools is the result of a source worker's list call.
type SourceTools struct {
	Tools []SourceTool `json:"tools"`
}

// SourceToolName returns the name under which agents see a server's tool.
func SourceToolName(source, tool string) string {
	name := []rune(tool)
	for i, r := range name {
		if valid := r == '-' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'; !valid {
			name[i] = '_'
		}
	}
	return "mcp__" + source + "__" + string(name)
}

// Candidate is a file that a source offers for download.
type Candidate struct {
	ID            string    `json:"id"`
	SourceURL     string    `json:"sourceUrl"`
	LogicalName   string    `json:"logicalName"`
	Kind          string    `json:"kind,omitempty"`
	MIMEType      string    `json:"mimeType,omitempty"`
	Checksum      *Checksum `json:"checksum,omitempty"`
	ExpectedBytes *int64    `json:"expectedBytes,omitempty"`
	License       string    `json:"license,omitempty"`
	RecordID      string    `json:"sourceRecordId,omitempty"`
}

// Checksum is a hexadecimal md5 or sha256 digest.
type Checksum struct {
	Algorithm string `json:"algorithm"`
	Value     string `json:"value"`
}

// ArtifactDownload has the arguments of artifact_download.
type ArtifactDownload struct {
	Invocation  string `json:"mcpInvocationId" bytes:"256" jsonschema:"The invocationId of an earlier result."`
	Candidate   string `json:"candidateId" bytes:"1024" jsonschema:"The id of an entry in that result's artifacts."`
	Destination string `json:"destinationPath,omitempty" jsonschema:"Workspace path of the new file. Default: downloads/ and the candidate's logicalName."`
}

// Download is the request to a download worker.
type Download struct {
	Candidate   Candidate `json:"candidate"`
	Destination string    `json:"destination"`
	Invocation  string    `json:"invocation"` // a call with another one is not a repetition
	Declare     bool      `json:"declare"`    // record the file as an artifact
}

// DownloadJob is the result of artifact_download.
type DownloadJob struct {
	Status          string         `json:"status"`
	JobID           string         `json:"jobId"`
	CandidateID     string         `json:"candidateId"`
	FinalPath       string         `json:"finalPath,omitempty"`
	BytesDownloaded int64          `json:"bytesDownloaded"`
	ActualChecksum  string         `json:"actualChecksum,omitempty"`
	ArtifactID      string         `json:"artifactId,omitempty"`
	ArtifactName    string         `json:"artifactName,omitempty"`
	Warning         string         `json:"warning,omitempty"`
	Error           *DownloadError `json:"error,omitempty"`
	Untrusted       bool           `json:"untrusted"`
}

// DownloadError says why a job did not complete. Code is a problem reason.
type DownloadError struct {
	Code      string `json:"code"`
	Message   string `json:"message"`
	Retryable bool   `json:"retryable"`
}

// DownloadRef names a completed job. Its ID starts with the source's name and a dot.
type DownloadRef struct {
	JobID string `json:"artifactJobId,omitempty" bytes:"256" jsonschema:"The jobId of a completed artifact_download."`
}
