// Package ascend finds Huawei's Ascend chips: through npu-smi, read by the names
// of its headers, since its tables differ by generation and version.
//
// What a sandbox needs, which node is whose, and how the tool fails stands with
// the code that acts on it; the samples that the tests read are output of real
// hosts. Package nputest has a model of the driver that follows its source.
//
// # Design
//
// Ascend nodes keep their host names and get no alias: dcmi_get_driver_health looks for that
// name, and the runtime counts names.
//
// Ascend's driver assigns an opened chip to the caller's mount namespace, unless that is the
// host's or the caller has every capability (internal/linux/mountns). A process that is not exempt
// never opens a chip. It reads each one in a sandbox before offering it, and takes leased ones
// from the journal. It does not read them again, because a lease that starts meanwhile would
// fail.
//
// Fault codes decide whether a chip can be used (codes.go). The tool reads an A3 card only as a
// whole, while a lease can have one die (dies.go).
//
// Ascend inventory comes from npu-smi, not DCMI. The library needs cgo, and a hang or crash in
// it would take down the daemon.
package ascend
