// Package live has the executions that have not ended, and the parts of their plans that every
// kind builds on. Package execution chooses the plan and runs it. Packages ranks and instancecmd
// provide the parts for gangs and for commands in instances.
//
// Package execution exports Launch and its parts by aliases, so their exported names are promises.
package live
