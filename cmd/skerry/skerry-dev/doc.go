//go:build linux

// Command skerry-dev is skerry with the daemons' code. skerry starts it for skerry dev
// and skerry doctor.
//
// It is a separate program, which skerry executes in its place, because linking the daemons
// would double the start time of every command.
package main
