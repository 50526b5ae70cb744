// Package decodelimit limits the memory that decoding untrusted input can take.
//
// Decoders allocate for each item and recurse for each level, so a size limit alone
// allows gigabytes. The methods of Limits measure input before a decoder sees it.
// They do not validate: malformed input is left for the decoder to report.
// Gate and Budget limit concurrent decoding.
//
// A size limit does not limit memory, so untrusted input passes this package before a library
// decodes it. Its scanners are fuzzed against those libraries.
package decodelimit
