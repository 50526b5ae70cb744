package toolspec

// CreateEvolveRun has the arguments of create_evolve_run.
type CreateEvolveRun struct {
	Statement         string        `json:"statement" max:"2000" jsonschema:"What to improve."`
	HowScored         string        `json:"howScored" max:"400" jsonschema:"The scoring in plain words, for the model and the approver."`
	Mode              string        `json:"mode" enum:"dataset_metric,test_gate,custom_script,llm_judge" jsonschema:"Scoring mode. Use the first that fits."`
	Expansions        uint32        `json:"expansions" min:"1" max:"40" jsonschema:"Number of candidates: a multiple of workers, at least four times as many."`
	Workers           uint32        `json:"workers" min:"1" max:"8" jsonschema:"Candidates to write and score concurrently."`
	StartingPointPath string        `json:"startingPointPath,omitempty" max:"2000" jsonschema:"File with the first program or text."`
	StartingPointText string        `json:"startingPointText,omitempty" max:"200000" jsonschema:"The first program or text, instead of startingPointPath."`
	Split             *EvolveSplit  `json:"split,omitempty" jsonschema:"Required except for test_gate."`
	Algorithm         string        `json:"algorithm,omitempty" enum:"puct,openevolve" jsonschema:"Search algorithm. Default: puct."`
	Search            *EvolveSearch `json:"search,omitempty" jsonschema:"Parameters of puct."`
	Packages          []string      `json:"packages,omitempty" max:"20" jsonschema:"Python packages that the candidates and the scoring need."`
	Risks             []string      `json:"risks,omitempty" max:"2" jsonschema:"What the approver should know."`
	Thinking          string        `json:"thinking,omitempty" enum:"disabled,enabled" jsonschema:"The model's reasoning mode. Default: disabled."`

	DatasetPath  string `json:"datasetPath,omitempty" max:"2000" jsonschema:"dataset_metric: CSV file with a header. Candidates define train_and_predict(train_path, test_path) in Python."`
	TargetColumn string `json:"targetColumn,omitempty" max:"200" jsonschema:"dataset_metric: column to predict."`
	Metric       string `json:"metric,omitempty" enum:"accuracy,mae,r2,rmse,seconds" jsonschema:"dataset_metric: what to measure."`
	Direction    string `json:"direction,omitempty" enum:"minimize,maximize" jsonschema:"dataset_metric: Default: maximize for accuracy and r2, otherwise minimize."`
	Normalize    string `json:"normalize,omitempty" enum:"reciprocal,identity,relative_to_baseline,clamp" jsonschema:"dataset_metric: how the metric becomes a score. Default: reciprocal to minimize, identity to maximize."`

	TestCmd        string           `json:"testCmd,omitempty" max:"2000" jsonschema:"test_gate: shell command that writes JUnit XML to $SCIENCE_AGENT_JUNIT_XML."`
	EntrypointPath string           `json:"entrypointPath,omitempty" max:"2000" jsonschema:"test_gate: the file that candidates replace."`
	FrozenGlobs    []string         `json:"frozenGlobs,omitempty" max:"50" jsonschema:"test_gate: patterns of the test files."`
	CaseSplit      *EvolveCaseSplit `json:"caseSplit,omitempty" jsonschema:"test_gate: groups of tests. Default: 4 rollout, 4 gate, 0 test."`

	EvaluatorSource string `json:"evaluatorSource,omitempty" max:"200000" jsonschema:"custom_script: Python script that imports candidate, scores the comma-separated $SCIENCE_AGENT_SHARDS and writes {valid, metrics: {score}, error} to the file $SCIENCE_AGENT_RESULT. The model sees its docstring."`

	Rubric       string  `json:"rubric,omitempty" max:"100000" jsonschema:"llm_judge: grading instructions."`
	ScaleMax     float64 `json:"scaleMax,omitempty" jsonschema:"llm_judge: the highest grade, 1 to 100. Default: 10."`
	JudgeModelID string  `json:"judgeModelId,omitempty" max:"200" jsonschema:"llm_judge: the grading model."`
}

// EvolveSplit divides cases into shards.
type EvolveSplit struct {
	RolloutShards uint32 `json:"rolloutShards" min:"4" max:"64" jsonschema:"Shards that give the model feedback, at least 4."`
	GateShards    uint32 `json:"gateShards" min:"8" max:"64" jsonschema:"Shards that rank candidates, at least 8."`
	TestShards    uint32 `json:"testShards" max:"64" jsonschema:"Shards that are scored only at the end."`
	ShardRows     uint32 `json:"shardRows" min:"1" max:"100000" jsonschema:"Rows per shard."`
	Seed          uint32 `json:"seed" jsonschema:"Seed of the shuffle."`
	TrainRows     uint32 `json:"trainRows,omitempty" min:"1" jsonschema:"Training rows. Default: all that are in no shard."`
}

// EvolveCaseSplit divides a test suite into groups.
type EvolveCaseSplit struct {
	RolloutGroups uint32 `json:"rolloutGroups" min:"1" max:"64" jsonschema:"Groups that give the model feedback."`
	GateGroups    uint32 `json:"gateGroups" min:"4" max:"64" jsonschema:"Groups that rank candidates, at least 4."`
	TestGroups    uint32 `json:"testGroups" max:"64" jsonschema:"Groups that count only at the end."`
}

// EvolveSearch has the parameters of PUCT.
type EvolveSearch struct {
	CPuct         float64 `json:"cPuct,omitempty" jsonschema:"Exploration constant, 0.01 to 10. Default: 1."`
	PriorExponent float64 `json:"priorExponent,omitempty" jsonschema:"Weight of the model's own rating, 0 (default) to 4."`
}

// GetEvolveRun has the arguments of get_evolve_run.
type GetEvolveRun struct {
	RunID string `json:"runId,omitempty" max:"200" jsonschema:"ID from create_evolve_run. Default: the latest run."`
}
