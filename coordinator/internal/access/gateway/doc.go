// Package gateway limits and observes HTTP calls, and passes them to the leader.
//
// A stream's keep-alive is an ordinary message with the current cursor, so released clients
// accept it. A unary RPC has none: its status is not known yet, and nginx takes a 1xx response
// as final.
//
// Request bodies have a budget per family and none in total, which a slow sender could hold.
package gateway
