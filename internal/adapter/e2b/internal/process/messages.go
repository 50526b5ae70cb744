package process

// The messages of process.Process, in Connect's JSON.

type config struct {
	Cmd  string            `json:"cmd"`
	Args []string          `json:"args,omitempty"`
	Envs map[string]string `json:"envs,omitempty"`
	Cwd  string            `json:"cwd,omitempty"`
}

type terminal struct {
	Size struct {
		Cols uint32 `json:"cols"`
		Rows uint32 `json:"rows"`
	} `json:"size"`
}

type startRequest struct {
	Process config    `json:"process"`
	PTY     *terminal `json:"pty"`
	Tag     string    `json:"tag"`
	// Stdin defaults to true.
	Stdin *bool `json:"stdin"`
}

type selector struct {
	PID uint32 `json:"pid"`
	Tag string `json:"tag"`
}

// request is that of any call about one process.
type request struct {
	Process selector  `json:"process"`
	PTY     *terminal `json:"pty"`
	Input   input     `json:"input"`
	Signal  string    `json:"signal"`
}

type input struct {
	Stdin []byte `json:"stdin"`
	PTY   []byte `json:"pty"`
}

type streamInputRequest struct {
	Start     *request `json:"start"`
	Data      *request `json:"data"`
	KeepAlive *empty   `json:"keepalive"`
}

type empty struct{}

type info struct {
	Config config `json:"config"`
	PID    uint32 `json:"pid"`
	Tag    string `json:"tag,omitempty"`
}

type listResponse struct {
	Processes []info `json:"processes"`
}

type streamResponse struct {
	Event event `json:"event"`
}

type event struct {
	Start *started `json:"start,omitempty"`
	// Data has one of the keys "stdout", "stderr" and "pty".
	Data      map[string][]byte `json:"data,omitempty"`
	End       *ended            `json:"end,omitempty"`
	KeepAlive *empty            `json:"keepalive,omitempty"`
}

type started struct {
	PID uint32 `json:"pid"`
}

type ended struct {
	ExitCode int32  `json:"exitCode"`
	Exited   bool   `json:"exited"`
	Status   string `json:"status"`
	Error    string `json:"error,omitempty"`
}
