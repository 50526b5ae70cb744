// Package files is a group with no code of its own.
// Its packages transfer, replicate, publish and delete the files of workspaces.
package files
