// Package options reads the request options that the API declares with (opt). The
// version check, the CLI's flags and the tools' parameters derive from them.
//
// An option is declared on its proto field, with the API level that introduced it. The
// coordinator refuses to send it to an older runner, which would ignore it.
package options
