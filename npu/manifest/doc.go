// Package manifest knows the workloads that an operator allows on a host's
// accelerators: fixed argument lists, without a shell, whose only variable parts
// are the agent's own files.
//
// A manifest is a YAML file:
//
//	id: fold.example.v1
//	label: Fold proteins
//	description: Predicts structures of the sequences that the config lists.
//	argv: ["${python}", "${file:fold.py}", "--config", "${config}", "--fasta", "${input:sequences}"]
//	chips: {min: 1, max: 8, default: 2, kind: ascend, min_memory: 32GiB} # or {count: 1}
//	time_limit: 12h
//	# All that follows may be left out.
//	grace: 30s                      # between SIGTERM and SIGKILL
//	environment: {required: true, language: python, packages: [torch_npu]}
//	network: none                   # or a list of rules such as weights.example.org:443
//	env: {WEIGHTS: "${asset:weights}"}
//	files: [fold.py]                # beside the manifest; seen in /run/skerry/job
//	assets:                         # of the operator, whose places the runner's configuration has
//	  - {name: weights, sha256: 5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef}
//	inputs:                         # of the agent, beneath its workspace
//	  - {name: sequences, from: /sequences}           # a JSON pointer into the config
//	  - {name: templates, path: templates, kind: dir, optional: true}
//	config:
//	  required: true
//	  schema: {type: object, properties: {sequences: {type: string}}, additionalProperties: false}
//	outputs: ["out/**/*.cif"]
//	output_list: out/artifacts.txt  # lists paths relative to the workspace
//
// A template stays one argument, whatever its values hold. It may name ${python},
// ${workspace}, ${config}, ${input:NAME}, ${asset:NAME}, ${file:NAME}, ${npu:ids}
// (as "0,1") and ${npu:count}; $$ is a dollar.
//
// The schema is JSON Schema of draft 2020-12, of which only keywords are taken
// that are checked.
//
// A job is an execution with the operator's command. Jobs always run in a sandbox, because the
// agent steers them through its files. Host files are declared as assets.
package manifest
