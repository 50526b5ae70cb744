// Package decodelimit limits the memory that decoding untrusted input can take.
//
// Decoders allocate for each item and recurse for each level, so a size limit alone
// allows gigabytes. The methods of Limits measure input before a decoder sees it.
// They do not validate: malformed input is left for the decoder to report.
// The scanners are fuzzed against the libraries that decode.
//
// # Budgets
//
// A Budget limits whatever else an agent makes a daemon hold: memory, descriptors, goroutines, temporary
// files or time in a parser. A Gate is a Budget of turns. docs/reference/input-limits.md lists those that users can reach.
// These rules hold for each:
//
//   - The caller is the agent's family, because an agent can create children at will.
//   - Work reserves before it takes, and releases when it ends or its caller leaves.
//   - Work that holds a reservation does not wait for another one of the same Budget.
//   - Only a Gate makes one family wait for another, so nothing inside it waits for a client or the network.
//
// # Where input is decoded
//
// The daemons decode API and MCP messages, dependency files, skills, job configs, notebooks and the
// images that a model reads. Other formats that an agent controls are parsed in confined processes.
// PDFs, web pages, subagent definitions, evolve's data and SIF files go to runnerd-tools. Package
// managers unpack packages in their sandboxes, a helper process parses image layers, and the CLI
// parses Dockerfiles and zip files.
//
// An API message is decoded only after it has arrived whole, and each daemon decodes four messages
// over 64 KiB at a time. MCP messages use at most half of the coordinator's CPUs, and the family that
// has used the least goes first. A runner decodes two dependency files at a time, and one each of job
// configs, skill archives, images and notebooks.
package decodelimit
