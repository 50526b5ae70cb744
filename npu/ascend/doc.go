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
//
// The driver identifies a mount namespace by its kernel address. A new sandbox that gets the
// address of an ended one can lose its chip a second later. The runner therefore keeps a lease's
// namespace open until the next probe ends, or for a minute. This also keeps the toolkit's file
// system in use. A lease that began before a restart of the daemon is not protected.
//
// Each scan reads the fault codes of the chips whose health is not OK, and of one more chip in turn.
//
// # Evidence
//
// None of this has run on real hardware. It rests on these sources:
//
//   - Namespaces and numbering under a device cgroup: the source of the 910B, A3 and 950 driver.
//     The 310P's driver is not published, so the runner accepts a driver that renumbers chips, one that
//     only hides them, and one that ignores the cgroup.
//   - That a program can use one die of an A3 card: the runtime's source, and one public report.
//   - Card and chip numbers, and the reset command: the source of npu-smi.
//   - Topology rules and the actions of fault codes: MindCluster, and the severities in the drivers.
//     That a faulty compute kernel causes the two bus errors is inferred.
//   - Rank tables, hccn_tool and spod-info: the CANN manuals and published scripts. HCCL has never
//     read one of these tables.
//   - Idle memory, process lists and wedged chips: published output and bug reports.
package ascend
